// SPDX-License-Identifier: Apache-2.0
// HPACK's Huffman code (RFC 7541 5.2). It is canonical, so the code lengths determine it.

/** Decodes a string with one character per byte. Returns undefined for invalid padding or an EOS symbol. */
export function decodeHuffman(bytes: Uint8Array): string | undefined {
  const { counts, symbols } = table ??= buildTable();
  let text = "";
  // The bits of the current symbol, and the first code of that length with its index in `symbols`.
  let code = 0, length = 0, first = 0, index = 0;
  for (const byte of bytes) {
    for (let bit = 7; bit >= 0; bit--) {
      code = code << 1 | byte >> bit & 1;
      const count = counts[++length] ?? 0;
      if (code - first >= count) {
        index += count;
        first = first + count << 1;
        continue;
      }
      const symbol = symbols[index + code - first] ?? EOS;
      if (symbol === EOS) return undefined;
      text += String.fromCharCode(symbol);
      code =
        length =
        first =
        index =
          0;
    }
  }
  return length < 8 && code === (1 << length) - 1 ? text : undefined;
}

interface Table {
  /** The number of codes of each length. */
  readonly counts: readonly number[];
  /** In the order of their codes. */
  readonly symbols: readonly number[];
}

function buildTable(): Table {
  const byLength: number[][] = Array.from({ length: 31 }, () => []);
  for (let symbol = 0; symbol <= EOS; symbol++) byLength[parseInt(LENGTHS.charAt(symbol), 36)]?.push(symbol);
  return { counts: byLength.map(({ length }) => length), symbols: byLength.flat() };
}

let table: Table | undefined;

const EOS = 256;

/** The code length of each symbol in RFC 7541 Appendix B, as a base-36 digit. */
const LENGTHS = "dnsssssssoussussssssssusssssssss6aacd68baa8b8666555666666678f6cad677777777777777777777" +
  "77878djde6f56565666577666567655677777fbedskmkkmmmnmnnnnnonoomnonnnnlmnmnnomlkmmnnlnmmo" +
  "lmnnllmlnmnnkmmmnmmnqqkjmnmpqqqrrqopjlqrrqrollqqsrrrkoklmllnmmppooqnqrqqrrrrrsrrrrrqu";
