// SPDX-License-Identifier: Apache-2.0
// The tags of V8's serialization of values, as far as values that can be stored have them.
//
// The format has to be known here because not every runtime can write it, and every one has to read what another has
// stored.
//
// See V8, src/objects/value-serializer.cc, version 15 of the format.

/** The version that is written, which the engines of all runtimes in use read. */
export const V8_VERSION = 15;
/** The newest one that is read. Deno 2.9.6 stores it; all that can be stored has the same bytes there. */
export const NEWEST_V8_VERSION = 16;

export const TAG = {
  version: 0xff,
  padding: 0x00,
  undefined: 0x5f, // _
  null: 0x30, // 0
  true: 0x54, // T
  false: 0x46, // F
  int32: 0x49, // I
  uint32: 0x55, // U
  double: 0x4e, // N
  bigInt: 0x5a, // Z
  utf8String: 0x53, // S
  oneByteString: 0x22, // "
  twoByteString: 0x63, // c
  reference: 0x5e, // ^
  object: 0x6f, // o
  endObject: 0x7b, // {
  denseArray: 0x41, // A
  endDenseArray: 0x24, // $
  sparseArray: 0x61, // a
  endSparseArray: 0x40, // @
  hole: 0x2d, // -
  date: 0x44, // D
  trueObject: 0x79, // y
  falseObject: 0x78, // x
  numberObject: 0x6e, // n
  bigIntObject: 0x7a, // z
  stringObject: 0x73, // s
  regExp: 0x52, // R
  map: 0x3b, // ;
  endMap: 0x3a, // :
  set: 0x27, // '
  endSet: 0x2c, // ,
  arrayBuffer: 0x42, // B
  resizableArrayBuffer: 0x7e, // ~
  arrayBufferView: 0x56, // V
  error: 0x72, // r
  hostObject: 0x5c, // \
  /** Our own. V8 rejects an unknown tag with an exception, whereas an unknown host object crashes Deno. */
  inlineBlob: 0x7f,
} as const;

/** Begins a host object of Deno. One of Node begins with an index into {@linkcode NODE_VIEWS}. */
export const DENO_HOST_OBJECT = 0xffff_ffff;
/** The letters of the views that Node's `v8.serialize()` writes as host objects. The second B is `Buffer`. */
export const NODE_VIEWS = "bBCwWdDfF?BqQh";
/** Flags of a view of a resizable buffer. */
export const VIEW_FLAG = { tracksLength: 1, isResizable: 2 } as const;

/** What an error has, each behind its letter. */
export const ERROR_TAG = { message: 0x6d, cause: 0x63, stack: 0x73, end: 0x2e } as const;

type ErrorMaker = new (message?: string) => Error;

/** The letters of errors of a kind; one without is an `Error`. */
export const ERROR_KINDS: ReadonlyMap<number, ErrorMaker> = new Map<number, ErrorMaker>([
  [0x45, EvalError], // E
  [0x52, RangeError], // R
  [0x46, ReferenceError], // F
  [0x53, SyntaxError], // S
  [0x54, TypeError], // T
  [0x55, URIError], // U
]);

type ViewMaker = new (buffer: ArrayBuffer, byteOffset: number, length?: number) => ArrayBufferView;

/** The letters of views of an `ArrayBuffer`, with the bytes of an element. */
export const VIEW_KINDS: ReadonlyMap<number, { readonly make: ViewMaker; readonly elementBytes: number }> =
  new Map(
    ([
      [0x62, Int8Array, 1], // b
      [0x42, Uint8Array, 1], // B
      [0x43, Uint8ClampedArray, 1], // C
      [0x77, Int16Array, 2], // w
      [0x57, Uint16Array, 2], // W
      [0x64, Int32Array, 4], // d
      [0x44, Uint32Array, 4], // D
      [0x68, globalThis.Float16Array, 2], // h, not in Node 22
      [0x66, Float32Array, 4], // f
      [0x46, Float64Array, 8], // F
      [0x71, BigInt64Array, 8], // q
      [0x51, BigUint64Array, 8], // Q
      [0x3f, DataView, 1], // ?
    ] as const).filter(([, make]) => make !== undefined).map((
      [letter, make, elementBytes],
    ) => [letter, { make: make as ViewMaker, elementBytes }]),
  );

/** The flags of a regular expression, from the lowest bit on; the seventh has no letter. */
export const REG_EXP_FLAGS: readonly string[] = ["g", "i", "m", "y", "u", "s", "", "d", "v"];
