// @ts-check
// Hits of the document search.

import { get, path, query } from './api.js';
import { h, put } from './dom.js';
import { objectUrl } from './facts.js';
import { folderUrl } from './files/folders.js';
import { leaf } from './format.js';
import { card, failed } from './ui.js';

/** @typedef {{bucket: string, key: string, page: number | null, snippet: string, has_words: boolean}} Hit */
/** @typedef {import('./kit.js').Session} Session */

/** @param {Hit[]} hits @param {Session} me */
export function hitList(hits, me) {
  /** @param {Hit} hit */
  const item = ({ bucket, key, page, snippet, has_words }) => {
    const folder = key.slice(0, key.lastIndexOf('/') + 1);
    const href = me.only_folders ? folderUrl(bucket, folder, { q: leaf(key) }) : objectUrl(bucket, key);
    return h('li', {}, h('a', { href }, leaf(key)), h('span', { class: 'quiet' }, ` in ${bucket}/${folder}${page ? `, page ${page}` : ''}${has_words ? '' : ' (by meaning only)'}`), snippet && h('p', {}, snippet));
  };
  return h('ol', { class: 'hits' }, hits.map(item));
}

/** The documents of a folder that contain the text of its search box. It stays empty unless the bucket is indexed. */
export class FolderHits {
  element = h('div', {});
  #text = '';

  /** @param {string} scope `BUCKET/PREFIX` @param {Session} me @param {AbortSignal} signal */
  constructor(scope, me, signal) {
    this.scope = scope;
    this.me = me;
    this.signal = signal;
  }

  /** @param {string} text */
  async show(text) {
    if (text !== this.#text) put(this.element);
    this.#text = text;
    if (!/[\p{L}\p{N}]/u.test(text)) return;
    const content = await get(path('search') + query({ q: text, in: this.scope, limit: 20 }), this.signal).then(
      ({ hits, truncated }) => hits.length > 0 && card('Found in documents', null, hitList(hits, this.me),
        truncated && h('p', { class: 'quiet' }, 'More documents match. Narrow the search to see them.')),
      (why) => !this.signal.aborted && failed(why),
    );
    if (text === this.#text) put(this.element, content);
  }
}
