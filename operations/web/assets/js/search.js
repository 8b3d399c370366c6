// @ts-check
// Object search. There is no index, so this scans the listing in bounded batches.

import { get, path, query } from './api.js';

const PAGE_SIZE = 1000;
const MAX_PAGES = 20;
const ENOUGH_MATCHES = 200;

/**
 * Finds keys that contain `text` after the prefix, ignoring case. `next` continues an incomplete search.
 * @param {string} bucket
 * @param {string} text
 * @param {{prefix: string, cursor?: string, at: string, versions: string}} listing
 * @param {AbortSignal} signal
 */
export async function searchObjects(bucket, text, listing, signal) {
  const fold = (/** @type {string} */ name) => name.normalize().toLowerCase();
  const items = [];
  let next = listing.cursor;
  for (let pages = 0; pages < MAX_PAGES && items.length < ENOUGH_MATCHES; pages += 1) {
    /** @type {{items: {key: string}[], next?: string}} */
    const page = await get(path('objects', bucket) + query({ ...listing, cursor: next, limit: PAGE_SIZE }), signal);
    items.push(...page.items.filter(({ key }) => fold(key.slice(listing.prefix.length)).includes(fold(text))));
    next = page.next;
    if (!next) break;
  }
  return { items, prefixes: [], next };
}
