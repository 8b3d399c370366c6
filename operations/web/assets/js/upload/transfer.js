// @ts-check
// The requests that store one file, and the comparison of a file with a stored one.

import { ask, get, path, post, query, remove, send } from '../api.js';
import { contentUrl } from '../preview.js';
import { md5, md5Hex } from './md5.js';

/** @typedef {import('../files/places.js').Place} Place */
/** @typedef {import('../files/places.js').StoredFile} StoredFile */
/** @typedef {{place: Place, key: string, file: File, replaces?: string}} Transfer `replaces` is the ETag of the file to replace. */
/** @typedef {{signal: AbortSignal, onProgress: (sent: number) => void}} Control */

/** A larger file is sent in parts, so that an interruption repeats only one. */
const MAX_WHOLE_BYTES = 16 << 20;
const MIN_PART_BYTES = 8 << 20;
const MAX_PARTS = 9000;
const CONCURRENT_PARTS = 2;
/** A connection that has made no progress for this long is dead. */
const STALL_MS = 120_000;
const UNFINISHED = 'unfinished-upload:';

/** Parts are whole MiB, so the CID is that of the whole file. @param {Blob} file */
function partsOf(file) {
  let size = MIN_PART_BYTES;
  while (file.size / size > MAX_PARTS) size *= 2;
  return Array.from({ length: Math.ceil(file.size / size) }, (_, index) => file.slice(index * size, (index + 1) * size));
}

/**
 * The server refuses the write if another one came first, so a repeated request stores nothing twice.
 * @param {Transfer} transfer
 * @returns {Record<string, string>}
 */
const condition = ({ replaces }) => (replaces ? { 'if-match': `"${replaces}"` } : { 'if-none-match': '*' });

/** @param {File} file */
const mtime = (file) => (file.lastModified / 1000).toFixed(3);

/** Continues the upload that this browser has started for the file, or starts one. @param {Transfer} transfer @param {AbortSignal} signal */
async function openUpload({ place: { bucket }, key, file }, signal) {
  // A hash, because the next user of this browser need not see the name.
  const memo = UNFINISHED + await md5Hex(new Blob([`${bucket}/${key}:${file.size}:${file.lastModified}`]));
  const [earlier, target] = [localStorage.getItem(memo), query({ bucket, key })];
  const known = earlier && await get(path('uploads', earlier) + target, signal).catch((error) => {
    if (![403, 404].includes(error.status)) throw error;
  });
  const headers = file.type ? { 'content-type': file.type } : {};
  /** @type {{upload: string, parts: {number: number, etag: string}[]}} */
  const upload = known || await post(path('uploads'), { bucket, key, headers, metadata: { mtime: mtime(file) } }, signal);
  localStorage.setItem(memo, upload.upload);
  return { ...upload, target, forget: () => localStorage.removeItem(memo) };
}

/** @param {Transfer} transfer @param {Control} control */
async function sendInParts(transfer, { signal, onProgress }) {
  const { upload, parts: arrived, target, forget } = await openUpload(transfer, signal);
  const blobs = partsOf(transfer.file);
  /** @type {[number[], [number, string][], unknown[]]} */
  const [sent, parts, errors] = [blobs.map(() => 0), [], []];
  const sendPart = async (/** @type {number} */ index) => {
    const report = (/** @type {number} */ size) => {
      sent[index] = size;
      onProgress(sent.reduce((sum, one) => sum + one));
    };
    const earlier = arrived.find(({ number }) => number === index + 1);
    const { etag } = earlier && earlier.etag === await md5Hex(blobs[index]) ? earlier
      : await send(path('uploads', upload, String(index + 1)) + target, blobs[index], { onProgress: report, signal, stallMs: STALL_MS });
    report(blobs[index].size);
    parts[index] = [index + 1, etag];
  };
  let next = 0;
  const worker = async () => {
    while (next < blobs.length && !errors.length) await sendPart(next++).catch((error) => errors.push(error));
  };
  try {
    await Promise.all(Array.from({ length: CONCURRENT_PARTS }, worker));
    if (errors.length) throw errors[0];
    await ask('POST', path('uploads', upload) + target, { body: { parts }, signal, headers: condition(transfer) });
    forget();
  } catch (error) {
    // The node also removes the parts, after a week.
    if (!isTemporary(error)) await remove(path('uploads', upload) + target).then(forget, forget);
    throw error;
  }
}

/** Whether the same request may succeed later. After 401, the user must sign in first. @param {unknown} error */
export const isTemporary = (error) => [0, 401, 408, 429, 502, 503, 504].includes(/** @type {{status?: number}} */ (error).status ?? -1);

/** Makes one attempt. @param {Transfer} transfer @param {Control} control */
export function store(transfer, control) {
  const { place, key, file } = transfer;
  if (place.bucket && file.size > MAX_WHOLE_BYTES) return sendInParts(transfer, control);
  const headers = { ...condition(transfer), 'x-stead-meta-mtime': mtime(file) };
  return send(place.fileUrl(key), file, { ...control, type: file.type, headers, stallMs: STALL_MS });
}

/** @param {Place} place @param {string} key @param {AbortSignal} signal */
export async function find(place, key, signal) {
  const { items } = await place.list(key, undefined, 1, signal);
  return items.find((item) => item.key === key);
}

/** @param {File} file @param {string} etag */
async function hasEtag(file, etag) {
  if (!etag.includes('-')) return await md5Hex(file) === etag;
  const digests = [];
  for (const part of partsOf(file)) digests.push(await md5(part));
  return `${await md5Hex(new Blob(digests))}-${digests.length}` === etag;
}

/** Whether both have the same bytes. Equal names, sizes and dates do not prove that. @param {StoredFile} stored @param {File} file @param {AbortSignal} signal */
export async function isIdentical(stored, file, signal) {
  if (stored.size !== file.size) return false;
  if (!file.size || await hasEtag(file, stored.etag)) return true;
  // Encrypted files, and those that other programs have sent in parts, have other ETags.
  for (let [start, size] = [0, 64 << 10]; start < file.size; start += size, size = MIN_PART_BYTES) {
    const own = new Uint8Array(await file.slice(start, start + size).arrayBuffer());
    const headers = { range: `bytes=${start}-${start + own.length - 1}`, 'if-match': `"${stored.etag}"` };
    const other = new Uint8Array(await (await ask('GET', contentUrl(stored), { signal, headers })).arrayBuffer());
    if (other.length !== own.length || own.some((byte, index) => byte !== other[index])) return false;
  }
  return true;
}
