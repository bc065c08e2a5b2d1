// SPDX-License-Identifier: Apache-2.0
// FarmHash's `Fingerprint64`, which TiKV uses as the key hash in deadlock detection. Its output is stable
// across versions.

const K0 = 0xc3a5c85c97cb3127n;
const K1 = 0xb492b66fbe98f273n;
const K2 = 0x9ae16a3b2f90404fn;

interface HashPair {
  readonly a: bigint;
  readonly b: bigint;
}

export function farmFingerprint64(bytes: Uint8Array): bigint {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const { length } = bytes;
  if (length <= 16) return hashLen0To16(bytes, view);
  if (length <= 32) return hashLen17To32(view);
  return length <= 64 ? hashLen33To64(view) : hashLenOver64(view);
}

function hashLen0To16(bytes: Uint8Array, view: DataView): bigint {
  const { length } = bytes;
  const size = BigInt(length);
  if (length >= 8) {
    const mul = toUint64(K2 + size * 2n);
    const a = toUint64(fetch64(view, 0) + K2);
    const b = fetch64(view, length - 8);
    const c = toUint64(rotate(b, 37n) * mul + a);
    const d = toUint64((rotate(a, 25n) + b) * mul);
    return hashLen16(c, d, mul);
  }
  if (length >= 4) {
    const mul = toUint64(K2 + size * 2n);
    return hashLen16(toUint64(size + (fetch32(view, 0) << 3n)), fetch32(view, length - 4), mul);
  }
  if (length === 0) return K2;
  const first = BigInt(bytes[0] ?? 0);
  const middle = BigInt(bytes[length >> 1] ?? 0);
  const last = BigInt(bytes[length - 1] ?? 0);
  const y = first + (middle << 8n);
  const z = size + (last << 2n);
  return toUint64(shiftMix(toUint64(y * K2) ^ toUint64(z * K0)) * K2);
}

function hashLen17To32(view: DataView): bigint {
  const { byteLength } = view;
  const mul = toUint64(K2 + BigInt(byteLength) * 2n);
  const a = toUint64(fetch64(view, 0) * K1);
  const b = fetch64(view, 8);
  const c = toUint64(fetch64(view, byteLength - 8) * mul);
  const d = toUint64(fetch64(view, byteLength - 16) * K2);
  return hashLen16(
    toUint64(rotate(toUint64(a + b), 43n) + rotate(c, 30n) + d),
    toUint64(a + rotate(toUint64(b + K2), 18n) + c),
    mul,
  );
}

function hashLen33To64(view: DataView): bigint {
  const { byteLength } = view;
  const mul = toUint64(K2 + BigInt(byteLength) * 2n);
  const a = toUint64(fetch64(view, 0) * K2);
  const b = fetch64(view, 8);
  const c = toUint64(fetch64(view, byteLength - 8) * mul);
  const d = toUint64(fetch64(view, byteLength - 16) * K2);
  const y = toUint64(rotate(toUint64(a + b), 43n) + rotate(c, 30n) + d);
  const z = hashLen16(y, toUint64(a + rotate(toUint64(b + K2), 18n) + c), mul);
  const e = toUint64(fetch64(view, 16) * mul);
  const f = fetch64(view, 24);
  const g = toUint64((y + fetch64(view, byteLength - 32)) * mul);
  const h = toUint64((z + fetch64(view, byteLength - 24)) * mul);
  return hashLen16(
    toUint64(rotate(toUint64(e + f), 43n) + rotate(g, 30n) + h),
    toUint64(e + rotate(toUint64(f + a), 18n) + g),
    mul,
  );
}

function hashLenOver64(view: DataView): bigint {
  const { byteLength } = view;
  const seed = 81n;
  let x = seed;
  let y = toUint64(seed * K1 + 113n);
  let z = toUint64(shiftMix(toUint64(y * K2 + 113n)) * K2);
  let v: HashPair = { a: 0n, b: 0n };
  let w: HashPair = { a: 0n, b: 0n };
  x = toUint64(x * K2 + fetch64(view, 0));
  const end = ((byteLength - 1) >> 6) << 6;
  const last = byteLength - 64;
  for (let offset = 0; offset < end; offset += 64) {
    x = toUint64(rotate(toUint64(x + y + v.a + fetch64(view, offset + 8)), 37n) * K1);
    y = toUint64(rotate(toUint64(y + v.b + fetch64(view, offset + 48)), 42n) * K1);
    x ^= w.b;
    y = toUint64(y + v.a + fetch64(view, offset + 40));
    z = toUint64(rotate(toUint64(z + w.a), 33n) * K1);
    v = weakHashLen32WithSeeds(view, offset, toUint64(v.b * K1), toUint64(x + w.a));
    w = weakHashLen32WithSeeds(
      view,
      offset + 32,
      toUint64(z + w.b),
      toUint64(y + fetch64(view, offset + 16)),
    );
    [z, x] = [x, z];
  }
  const mul = toUint64(K1 + ((z & 0xffn) << 1n));
  w = { a: toUint64(w.a + BigInt((byteLength - 1) & 63)), b: w.b };
  v = { a: toUint64(v.a + w.a), b: v.b };
  w = { a: toUint64(w.a + v.a), b: w.b };
  x = toUint64(rotate(toUint64(x + y + v.a + fetch64(view, last + 8)), 37n) * mul);
  y = toUint64(rotate(toUint64(y + v.b + fetch64(view, last + 48)), 42n) * mul);
  x ^= toUint64(w.b * 9n);
  y = toUint64(y + v.a * 9n + fetch64(view, last + 40));
  z = toUint64(rotate(toUint64(z + w.a), 33n) * mul);
  v = weakHashLen32WithSeeds(view, last, toUint64(v.b * mul), toUint64(x + w.a));
  w = weakHashLen32WithSeeds(view, last + 32, toUint64(z + w.b), toUint64(y + fetch64(view, last + 16)));
  [z, x] = [x, z];
  return hashLen16(
    toUint64(hashLen16(v.a, w.a, mul) + shiftMix(y) * K0 + z),
    toUint64(hashLen16(v.b, w.b, mul) + x),
    mul,
  );
}

function weakHashLen32WithSeeds(view: DataView, offset: number, seedA: bigint, seedB: bigint): HashPair {
  const z = fetch64(view, offset + 24);
  let a = toUint64(seedA + fetch64(view, offset));
  let b = rotate(toUint64(seedB + a + z), 21n);
  const c = a;
  a = toUint64(a + fetch64(view, offset + 8) + fetch64(view, offset + 16));
  b = toUint64(b + rotate(a, 44n));
  return { a: toUint64(a + z), b: toUint64(b + c) };
}

function hashLen16(u: bigint, v: bigint, mul: bigint): bigint {
  const a = shiftMix(toUint64((u ^ v) * mul));
  return toUint64(shiftMix(toUint64((v ^ a) * mul)) * mul);
}

function shiftMix(value: bigint): bigint {
  return value ^ (value >> 47n);
}

function rotate(value: bigint, bits: bigint): bigint {
  return toUint64((toUint64(value) >> bits) | (toUint64(value) << (64n - bits)));
}

function toUint64(value: bigint): bigint {
  return BigInt.asUintN(64, value);
}

function fetch64(view: DataView, offset: number): bigint {
  return view.getBigUint64(offset, true);
}

function fetch32(view: DataView, offset: number): bigint {
  return BigInt(view.getUint32(offset, true));
}
