// @ts-check
// The two ways to reach files: a bucket through the API, and a folder through a share link.

import { get, path, query } from '../api.js';
import { folderUrl, parentOf } from './folders.js';

/**
 * A file from a link has a `url` instead of a bucket.
 * @typedef {{bucket: string, url?: string, key: string, size: number, etag: string, at: string, metadata?: {mtime?: string}}} StoredFile
 * @typedef {{items: StoredFile[], prefixes: string[], next?: string}} Listing
 */

/**
 * @typedef {object} Place
 * @property {string} [bucket] Only a bucket takes uploads in parts, and lets files be replaced.
 * @property {(prefix: string, cursor?: string, limit?: number, signal?: AbortSignal) => Promise<Listing>} list
 *   The entries of one folder whose keys start with the prefix.
 * @property {(folder: string, after?: string, signal?: AbortSignal) => Promise<{dates: Record<string, string>, next?: string}>} datesTaken
 * @property {(key: string) => string} fileUrl
 * @property {(prefix: string) => string} folderUrl
 */

export const MAX_PAGE_SIZE = 1000;

/** @param {string} bucket @returns {Place} */
export const inBucket = (bucket) => ({
  bucket,
  list: (prefix, cursor, limit = MAX_PAGE_SIZE, signal) => get(path('objects', bucket) + query({ prefix, cursor, limit, delimiter: '/' }), signal),
  datesTaken: (prefix, after, signal) => get(path('dates-taken', bucket) + query({ prefix, after }), signal),
  fileUrl: (key) => path('objects', bucket, key),
  folderUrl: (prefix) => folderUrl(bucket, prefix),
});

/** @param {string} base The path of the link. @returns {Place} */
export function behindLink(base) {
  const url = (/** @type {string} */ key) => (key ? `${base}/${key.split('/').map(encodeURIComponent).join('/')}` : base);
  return {
    async list(prefix, cursor, limit, signal) {
      const folder = parentOf(`${prefix}-`);
      /** @type {Listing} */
      const page = await get(url(folder) + query({ list: 1, name: prefix.slice(folder.length), cursor }), signal).catch((error) => {
        // An upload lists the folders that it is about to create.
        if (error.status === 404 && folder) return { items: [], prefixes: [] };
        throw error;
      });
      return { ...page, items: page.items.map((item) => ({ ...item, url: url(item.key) })) };
    },
    datesTaken: (folder, after, signal) => get(url(folder) + query({ dates: 1, after }), signal),
    fileUrl: url,
    folderUrl: url,
  };
}
