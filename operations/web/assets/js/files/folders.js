// @ts-check
// The user's home and shared folders, and paths in them. The key of a folder ends with a slash.

import { get, path, query } from '../api.js';
import { h } from '../dom.js';
import { bytes, count, leaf, many } from '../format.js';

/** @typedef {{bucket: string, prefix: string, name: string, writable: boolean, home?: boolean, owner?: string}} Folder */

/** @param {string} key */
export const isFolder = (key) => key.endsWith('/');

/** @param {string} key */
export const parentOf = (key) => key.slice(0, key.replace(/\/$/, '').lastIndexOf('/') + 1);

/** The folders between `root` and a key, outermost first. @param {string} root @param {string} key */
export function foldersBetween(root, key) {
  const names = key.slice(root.length).split('/').slice(0, -1);
  return names.map((_, index) => `${root}${names.slice(0, index + 1).join('/')}/`);
}

/** @param {string} bucket @param {string} prefix @param {Record<string, string>} [more] */
export const folderUrl = (bucket, prefix, more) => `/drive${query({ b: bucket, p: prefix, ...more })}`;

/**
 * The home first, then the shared folders.
 * @param {import('../kit.js').Session} me
 * @param {AbortSignal} signal
 * @returns {Promise<Folder[]>}
 */
export async function loadFolders(me, signal) {
  /** @type {{home: Folder | null, shared: Folder[]}} */
  const { home, shared } = await get(path('folders'), signal);
  return [
    ...(home ? [{ ...home, name: 'My files', home: true, writable: !me.read_only }] : []),
    ...shared.map((folder) => ({ ...folder, name: leaf(folder.prefix) || folder.bucket, writable: folder.writable && !me.read_only })),
  ];
}

/**
 * The folder that gives the most access to a key: a writable one, and of those the outermost.
 * @param {Folder[]} folders
 * @param {string} bucket
 * @param {string} key
 * @returns {Folder | undefined}
 */
export function folderOf(folders, bucket, key) {
  const containing = folders.filter((folder) => folder.bucket === bucket && key.startsWith(folder.prefix));
  return containing.sort((a, b) => Number(b.writable) - Number(a.writable) || a.prefix.length - b.prefix.length)[0];
}

/** Links to the folders on the way to a key. @param {Folder} root @param {string} key */
export function breadcrumbs(root, key) {
  const link = (/** @type {string} */ href, /** @type {string} */ text) => h('li', {}, h('a', { href }, text));
  return h('nav', { class: 'crumbs', 'aria-label': 'Breadcrumb' }, h('ol', {},
    link('/drive', 'My files'),
    !root.home && link(folderUrl(root.bucket, root.prefix), root.name),
    foldersBetween(root.prefix, key).map((prefix) => link(folderUrl(root.bucket, prefix), leaf(prefix)))));
}

/** @param {string} text @param {number} value @param {number} max */
const meter = (text, value, max) => h('div', { class: 'usage quiet' }, text, h('progress', { value, max, 'aria-label': text }));

/** One meter for each limit on a folder or its parents. @param {string} bucket @param {string} prefix @param {AbortSignal} signal */
export async function quotaMeters(bucket, prefix, signal) {
  /** @type {{folders?: {bucket: string, prefix: string, limits: {bytes: number | null, objects: number | null}, used_bytes: number, upload_bytes: number, used_objects: number}[]}} */
  const { folders = [] } = await get(path('quotas'), signal);
  const meters = [];
  for (const quota of folders.filter((one) => one.bucket === bucket && prefix.startsWith(one.prefix))) {
    const { limits, used_bytes: size, used_objects: files } = quota;
    const unfinished = quota.upload_bytes ? `, ${bytes(quota.upload_bytes)} by unfinished uploads` : '';
    if (limits.bytes !== null) meters.push(meter(`${bytes(size)} of ${bytes(limits.bytes)} used${unfinished}`, size, limits.bytes));
    if (limits.objects !== null) meters.push(meter(`${count(files)} of ${many(limits.objects, 'file')}`, files, limits.objects));
  }
  return meters;
}
