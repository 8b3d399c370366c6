// @ts-check
// MD5 (RFC 1321), to compare a file with an ETag. Browsers do not offer it, and the console loads no libraries.

const SHIFTS = [7, 12, 17, 22, 5, 9, 14, 20, 4, 11, 16, 23, 6, 10, 15, 21];
const SINES = Int32Array.from({ length: 64 }, (_, step) => Math.floor(Math.abs(Math.sin(step + 1)) * 2 ** 32));
const BLOCK_BYTES = 64;
const SLICE_BYTES = 4 << 20;

/** @param {Int32Array} state @param {DataView} blocks */
function absorb(state, blocks) {
  for (let start = 0; start < blocks.byteLength; start += BLOCK_BYTES) {
    let a = state[0], b = state[1], c = state[2], d = state[3];
    for (let step = 0; step < 64; step += 1) {
      const round = step >> 4;
      const mixed = round === 0 ? (b & c) | (~b & d) : round === 1 ? (d & b) | (~d & c) : round === 2 ? b ^ c ^ d : c ^ (b | ~d);
      const word = round === 0 ? step : round === 1 ? 5 * step + 1 : round === 2 ? 3 * step + 5 : 7 * step;
      const sum = (a + mixed + SINES[step] + blocks.getInt32(start + 4 * (word & 15), true)) | 0;
      const shift = SHIFTS[4 * round + (step & 3)];
      a = d;
      d = c;
      c = b;
      b = (b + ((sum << shift) | (sum >>> (32 - shift)))) | 0;
    }
    state[0] += a;
    state[1] += b;
    state[2] += c;
    state[3] += d;
  }
}

/** Reads the data in slices, so it can have any size. @param {Blob} data */
export async function md5(data) {
  const state = Int32Array.of(0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476);
  const padding = new DataView(new ArrayBuffer(BLOCK_BYTES - ((data.size + 8) % BLOCK_BYTES) + 8));
  padding.setUint8(0, 0x80);
  padding.setBigUint64(padding.byteLength - 8, BigInt(data.size) * 8n, true);
  const padded = new Blob([data, padding]);
  for (let start = 0; start < padded.size; start += SLICE_BYTES) {
    absorb(state, new DataView(await padded.slice(start, start + SLICE_BYTES).arrayBuffer()));
  }
  const digest = new DataView(new ArrayBuffer(16));
  state.forEach((word, index) => digest.setInt32(4 * index, word, true));
  return new Uint8Array(digest.buffer);
}

/** @param {Blob} data */
export const md5Hex = async (data) => [...await md5(data)].map((byte) => byte.toString(16).padStart(2, '0')).join('');
