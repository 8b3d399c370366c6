// @ts-check
// A restore adds no reader, so it can close a file. Its owner reopens it here.

import { path, post } from '../api.js';
import { h } from '../dom.js';
import { many } from '../format.js';
import { form, toast } from '../ui.js';
import { subject } from './actions.js';

/** Gives the closed files at some paths their saved permissions. @param {string} bucket @param {string[]} keys */
export function reopen(bucket, keys) {
  const text = 'Files that a restore has closed get their saved permissions. Everybody who can read their folder may then read them.';
  form('Reopen restored files?', h('p', {}, text), 'Reopen', async () => {
    let reopened = 0;
    let refused = 0;
    for (const key of keys) {
      /** @type {string | undefined} */
      let cursor;
      do {
        /** @type {{reopened: string[], refused: string[], next?: string}} */
        const page = await post(path('reopen'), { bucket, path: key, cursor });
        reopened += page.reopened.length;
        refused += page.refused.length;
        cursor = page.next;
      } while (cursor);
    }

    if (refused) toast(`Cannot reopen ${many(refused, 'file')}`, { bad: true, next: 'Ask the owner, or an administrator.' });
    else toast(reopened ? `Reopened ${many(reopened, 'file')}` : 'No file here was closed by a restore');
  });
}

/** Says which files a restore has closed, and offers to reopen them. @param {string} bucket @param {string[]} keys */
export function reportClosed(bucket, keys) {
  const action = h('button', { class: 'small', type: 'button', onclick: () => reopen(bucket, keys) }, 'Reopen');
  toast(`Restored ${subject(keys)} for the owner only`, { next: 'Others could not read it before.', action, stays: true });
}
