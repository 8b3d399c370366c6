// Previews of objects. Stored content is never parsed as a page: HTML and SVG are shown as text, and the server forces
// the type of a PDF.

import { ask, path, query } from './api.js';
import { h, icon, put } from './dom.js';
import { bytes } from './format.js';

const PICTURES = { png: 'image/png', jpg: 'image/jpeg', jpeg: 'image/jpeg', gif: 'image/gif', webp: 'image/webp', avif: 'image/avif', bmp: 'image/bmp' };
const TEXT = /\.(txt|md|json|jsonl|ndjson|csv|tsv|xml|html?|svg|css|m?js|ts|rs|py|rb|go|c|h|cpp|java|sh|toml|ya?ml|ini|conf|log|sql|tex|srt|patch|diff)$/i;
const AUDIO = /\.(mp3|m4a|aac|flac|wav|ogg|oga|opus)$/i;
const VIDEO = /\.(mp4|m4v|mov|3gp|webm|mkv|ogv|avi|m2?ts)$/i;
const HEIF = /\.(hei[cf]|hif|avif)$/i;
const TEXT_BYTES = 64 << 10;
const PICTURE_BYTES = 32 << 20;

export function previewKind(object) {
  const told = (object.headers?.['content-type'] ?? '').split(';')[0].trim().toLowerCase();
  const end = object.key.split('.').pop().toLowerCase();
  if (Object.values(PICTURES).includes(told)) return ['picture', told];
  if (PICTURES[end] && (told === '' || told.endsWith('octet-stream'))) return ['picture', PICTURES[end]];
  if (HEIF.test(object.key)) return ['picture'];
  if (told.startsWith('audio/') || AUDIO.test(object.key)) return ['audio'];
  if (VIDEO.test(object.key) || (told.startsWith('video/') && !TEXT.test(object.key))) return ['video'];
  if (told === 'application/pdf' || end === 'pdf') return ['pdf'];
  if (told.startsWith('text/') || /json|xml|javascript|yaml|toml/.test(told) || TEXT.test(object.key)) return ['text'];
  return [null];
}

// A file from a share link has a URL instead of a bucket.
export const contentUrl = (object, which = {}) => (object.url ? `${object.url}?download` : path('objects', object.bucket, object.key) + query(which));

/** @param {{bucket: string, key: string, url?: string}} object @param {{quick?: true, large?: true}} size */
export function thumbnailUrl(object, size) {
  return object.url ? object.url + query({ thumbnail: 1, ...size }) : path('thumbnails', object.bucket, object.key) + query(size);
}

/**
 * The server's rendering of a picture or of a video's first frame, for a file that the browser cannot show.
 * @param {{bucket: string, key: string, url?: string}} object
 * @param {Record<string, unknown>} which
 * @param {AbortSignal} signal
 * @param {string} otherwise The message if there is none.
 */
async function rendering(object, which, signal, otherwise) {
  const note = (/** @type {string} */ text) => h('p', { class: 'quiet' }, text);
  // The server renders only the current version.
  if (which.at || which.version) return note(otherwise);
  const load = (/** @type {{large?: true}} */ size) => ask('GET', thumbnailUrl(object, size), { signal }).catch(() => undefined);
  let response = await load({ large: true });
  // A photo that is too large to decode may still have an embedded thumbnail.
  if (response?.headers.get('x-stead-thumbnail') !== 'decoded') response = await load({});
  const missing = response?.headers.get('x-stead-missing-package');
  if (missing) return note(`${otherwise} For a preview, the server needs the package ${missing}.`);
  if (response?.headers.get('x-stead-thumbnail') !== 'decoded') return note(otherwise);
  const url = URL.createObjectURL(await response.blob());
  signal.addEventListener('abort', () => URL.revokeObjectURL(url));
  return h('img', { src: url, alt: `Preview of ${object.key}` });
}

// The browser streams the file with range requests, so it can seek.
function player(tag, object, which, signal) {
  const onerror = async () => {
    const message = 'This browser cannot play this file. Download it instead.';
    const frame = tag === 'video' && !signal.aborted && await rendering(object, which, signal, message);
    element.replaceWith(h('div', {}, frame, (!frame || frame.tagName === 'IMG') && h('p', { class: 'quiet' }, message)));
  };
  // Without the codec of a phone's video, a browser plays only the sound.
  const onloadedmetadata = () => tag === 'video' && !element.videoWidth && onerror();
  const element = h(tag, { src: contentUrl(object, which), controls: true, preload: 'metadata', playsInline: true, 'aria-label': `Preview of ${object.key}`, onerror, onloadedmetadata });
  signal.addEventListener('abort', () => {
    element.removeAttribute('src');
    element.load();
  });
  return element;
}

// A byte order mark selects UTF-16. Other text is UTF-8 if it is valid, and otherwise Windows-1252.
function decodeText(raw, isTruncated) {
  const encoding = { '255,254': 'utf-16le', '254,255': 'utf-16be' }[new Uint8Array(raw.slice(0, 2)).join()];
  try {
    return new TextDecoder(encoding ?? 'utf-8', { fatal: !encoding }).decode(raw, { stream: isTruncated });
  } catch {
    return new TextDecoder('windows-1252').decode(raw);
  }
}

export async function preview(object, which, signal) {
  const [what, type] = previewKind(object);
  const box = h('div', { class: 'preview', tabindex: '0', role: 'group', 'aria-label': 'Preview' });
  if (object.size === 0) return put(box, h('p', { class: 'quiet' }, 'This file is empty.'));
  const rendered = async () => put(box, await rendering(object, which, signal, 'Cannot display this image.'));
  if (what === 'picture' && (!type || object.size > PICTURE_BYTES)) return rendered();
  if (what === 'picture') {
    const blob = await (await ask('GET', contentUrl(object, which), { signal })).blob();
    const url = URL.createObjectURL(new Blob([blob], { type }));
    signal.addEventListener('abort', () => URL.revokeObjectURL(url));
    return put(box, h('img', { src: url, alt: `Preview of ${object.key}`, onerror: rendered }));
  }
  if (what === 'audio' || what === 'video') return put(box, player(what, object, which, signal));
  if (what === 'pdf') {
    const href = contentUrl(object, { ...which, view: 'pdf' });
    return put(box, h('a', { class: 'button', href, target: '_blank', rel: 'noopener' }, icon('file'), 'Open PDF in a new tab'));
  }
  if (what === 'text') {
    const headers = object.size > TEXT_BYTES ? { range: `bytes=0-${TEXT_BYTES - 1}` } : {};
    const raw = await (await ask('GET', contentUrl(object, which), { signal, headers })).arrayBuffer();
    const text = decodeText(raw, object.size > TEXT_BYTES);
    return put(box, h('pre', {}, text, object.size > TEXT_BYTES ? `\n… (the first ${bytes(TEXT_BYTES)} of ${bytes(object.size)})` : ''));
  }
  return put(box, h('p', { class: 'quiet' }, 'No preview for this file type. Download the file to view it.'));
}
