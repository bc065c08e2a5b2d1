// SPDX-License-Identifier: Apache-2.0
// Tags of V8's serialization format (`src/objects/value-serializer.cc`, version 15), for storable values. The
// format is implemented here because not every runtime provides it, and each must read what the others store.

/** The version written, which every supported runtime can read. */
export const V8_VERSION = 15;
/** The newest version read. Deno 2.9.6 writes it; storable values are encoded identically. */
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
  /**
   * A private tag. V8 rejects an unknown tag with an exception, whereas an unknown host object crashes Deno.
   */
  inlineBlob: 0x7f,
} as const;

/** The first varint of a Deno host object. Node's is an index into {@linkcode NODE_VIEWS}. */
export const DENO_HOST_OBJECT = 0xffff_ffff;
/**
 * The view tags, indexed by the type number that Node's `v8.serialize()` writes for a host object. The second
 * B is `Buffer`.
 */
export const NODE_VIEWS = "bBCwWdDfF?BqQh";
/** Flags of a view of a resizable buffer. */
export const VIEW_FLAG = { tracksLength: 1, isResizable: 2 } as const;

export const ERROR_TAG = { message: 0x6d, cause: 0x63, stack: 0x73, end: 0x2e } as const;

type ErrorClass = new (message?: string) => Error;

/** Error subclass tags; an untagged error is an `Error`. */
export const ERROR_KINDS: ReadonlyMap<number, ErrorClass> = new Map<number, ErrorClass>([
  [0x45, EvalError], // E
  [0x52, RangeError], // R
  [0x46, ReferenceError], // F
  [0x53, SyntaxError], // S
  [0x54, TypeError], // T
  [0x55, URIError], // U
]);

type ViewClass = new (buffer: ArrayBuffer, byteOffset: number, length?: number) => ArrayBufferView;

/** `ArrayBufferView` tags, with their element sizes. */
export const VIEW_KINDS: ReadonlyMap<
  number,
  { readonly viewClass: ViewClass; readonly elementBytes: number }
> = new Map(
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
  ] as const).filter(([, viewClass]) => viewClass !== undefined).map((
    [tag, viewClass, elementBytes],
  ) => [tag, { viewClass: viewClass as ViewClass, elementBytes }]),
);

/** RegExp flags by bit; bit 6 has no letter. */
export const REG_EXP_FLAGS: readonly string[] = ["g", "i", "m", "y", "u", "s", "", "d", "v"];
