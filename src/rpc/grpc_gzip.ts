// SPDX-License-Identifier: Apache-2.0
// gRPC's per-message gzip encoding (doc/compression.md of grpc). Synchronous, which keeps messages in order.

import { IS_WORKERD, loadBuiltin } from "../async/runtime.ts";
import { TikvError } from "../errors.ts";

export interface Gzip {
  /** Returns undefined if compression is not worthwhile. */
  compress(message: Uint8Array): Uint8Array | undefined;
  /** Stops with a `too-large` error as soon as the output exceeds `maxBytes`. */
  decompress(message: Uint8Array, maxBytes: number): Uint8Array;
}

interface Zlib {
  gzipSync(bytes: Uint8Array, options: { readonly level: number }): Uint8Array;
  gunzipSync(bytes: Uint8Array, options: { readonly maxOutputLength: number }): Uint8Array;
}

/** Loads the runtime's zlib. Throws an `unsupported` error where there is none. */
export function loadGzip(): Gzip {
  const { gzipSync, gunzipSync } = loadBuiltin<Zlib>("node:zlib") ?? {};
  if (gzipSync === undefined || gunzipSync === undefined) {
    throw new TikvError("unsupported", 'Cannot use "compression": this runtime has no "node:zlib"');
  }
  return {
    compress(message): Uint8Array | undefined {
      if (message.length < MIN_COMPRESS_BYTES) return undefined;
      const compressed = gzipSync(message, { level: GZIP_LEVEL });
      return compressed.length < message.length ? compressed : undefined;
    },
    decompress(message, maxBytes): Uint8Array {
      const maxOutputLength = Math.min(maxBytes, MAX_BUFFER_BYTES);
      try {
        const { buffer, byteOffset, length } = gunzipSync(message, { maxOutputLength });
        // Convert to a plain Uint8Array, because Buffer.slice() does not copy.
        return new Uint8Array(buffer, byteOffset, length);
      } catch (cause) {
        if ((cause as { readonly code?: unknown }).code === "ERR_BUFFER_TOO_LARGE") {
          const reason = `it decompresses to more than the limit of ${maxOutputLength} bytes`;
          throw new TikvError("too-large", `Cannot read the message: ${reason}`);
        }
        throw new TikvError("protocol", "Cannot read the message: its gzip data is corrupt", { cause });
      }
    },
  };
}

/** Smaller messages are not compressed, since they fit in one packet anyway. */
const MIN_COMPRESS_BYTES = 1024;

/** TiKV's default `grpc-gzip-compression-level`. */
const GZIP_LEVEL = 2;

/** The largest `maxOutputLength` that the runtime accepts: 128 MiB in Cloudflare Workers. */
const MAX_BUFFER_BYTES = IS_WORKERD ? 2 ** 27 : 2 ** 31 - 1;
