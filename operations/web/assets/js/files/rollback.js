// @ts-check
// "Restore to a time": asks for a time, shows the node's preview, and then lets the node restore.

import { path, post } from '../api.js';
import { checkbox } from '../controls.js';
import { h, put } from '../dom.js';
import { count, leaf, many } from '../format.js';
import { attempt, dialog, field, form, table, toast } from '../ui.js';
import { reportClosed } from './reopen.js';

/** @typedef {'restore' | 'revert' | 'trash' | 'rename' | 'keep' | 'fail'} Action */
/** @typedef {{key: string, action: Action, reason?: string, closed?: boolean}} Change */
/** @typedef {{bucket: string, path: string, at: string, by?: string, allow_incomplete?: boolean, dry_run?: boolean, planned?: number}} Request */
/** @typedef {Record<'restored' | 'reverted' | 'trashed' | 'folders' | 'kept' | 'failed' | 'position' | 'planned', number>} Counts */
/** @typedef {Counts & {changes: Change[], unreadable: string | null, undo: Request | null, next: string | null}} Report */
/** @typedef {Report & {closedKeys: string[]}} Outcome */

const LISTED_CHANGES = 100;
const HOUR_MS = 3_600_000;
/** @type {Record<Action, string>} */
const LABELS = { restore: 'Comes back', revert: 'Gets its earlier state', trash: 'Goes to the trash', rename: 'Gets this name back', keep: 'Stays', fail: 'Cannot be restored' };

/** @param {Counts} counts */
const changed = ({ restored, reverted, trashed, folders }) => restored + reverted + trashed + folders;

/**
 * Sends a request to its end, and keeps the first changes. A restore lists only those that it has not made.
 * @param {Request} request @param {HTMLElement} [status] @returns {Promise<Outcome>}
 */
async function send(request, status) {
  /** @type {Change[]} */
  const changes = [];
  /** @type {string[]} */
  const closedKeys = [];
  let unreadable = null;
  let cursor = null;

  for (;;) {
    /** @type {Report} */
    const report = await post(path('restore'), { ...request, cursor });
    const listed = report.changes.filter((change) => request.dry_run || change.reason);
    changes.push(...listed.slice(0, LISTED_CHANGES - changes.length));
    closedKeys.push(...report.changes.filter((change) => change.closed).map((change) => change.key));
    unreadable ??= report.unreadable;

    cursor = report.next;
    if (!cursor) return { ...report, changes, closedKeys, unreadable };
    if (status) put(status, `${many(changed(report), 'change')} so far. Keep this page open.`);
  }
}

/** @param {Request} request @param {Change[]} changes */
function changeList(request, changes) {
  const folder = request.path.slice(0, request.path.lastIndexOf('/') + 1);
  const rows = changes.map(({ key, action, reason, closed }) => [
    (key.startsWith(folder) && key.slice(folder.length)) || leaf(key),
    `${LABELS[action]}${reason ? `: ${reason}` : ''}${closed ? ', for its owner only' : ''}`,
  ]);

  return h('div', {}, h('div', { class: 'listing', tabindex: '0' }, table(['File', 'Change'], rows)),
    rows.length === LISTED_CHANGES && h('p', { class: 'quiet' }, `The first ${LISTED_CHANGES} are listed.`));
}

/** @param {Request} request @param {() => unknown} done @param {HTMLElement} [status] */
async function restore(request, done, status) {
  const outcome = await send(request, status).finally(done);

  const { undo } = outcome;
  const onclick = (/** @type {Event} */ event) => {
    /** @type {HTMLButtonElement} */ (event.currentTarget).disabled = true;
    attempt(() => undo && restore(undo, done));
  };
  const action = undo && h('button', { class: 'small', type: 'button', onclick }, 'Undo');
  toast(`Made ${many(changed(outcome), 'change')}`, { action, stays: Boolean(undo) });

  if (outcome.closedKeys.length) reportClosed(request.bucket, outcome.closedKeys);
  if (outcome.unreadable) toast(`The earlier state of ${leaf(outcome.unreadable)} is unreadable`, { bad: true, next: 'Undo the restore, or use a backup.' });
  if (outcome.changes.length) dialog('Files that were not restored', changeList(request, outcome.changes), [], true);
}

/** Previews a restore, and offers to make it. @param {Request} request @param {() => unknown} done */
async function previewRestore(request, done) {
  const preview = await send({ ...request, dry_run: true });
  if (!changed(preview)) {
    dialog('Nothing to restore', preview.changes.length ? changeList(request, preview.changes) : h('p', {}, 'No file differs from that time.'));
    return;
  }

  /** @type {[string, number][]} */
  const counts = [['Come back', preview.restored], ['Get their earlier state', preview.reverted], ['Go to the trash', preview.trashed],
    ['Changed folders', preview.folders], ['Stay', preview.kept + preview.failed]];
  const summary = counts.filter(([, total]) => total).map(([label, total]) => `${label}: ${count(total)}.`).join(' ');
  const status = h('p', { role: 'status', class: 'result' });

  // Files that change after the preview stay as they are.
  const confirmed = { ...request, at: String(preview.position), planned: preview.planned };
  form(`Restore ${leaf(request.path) || request.bucket}?`,
    [h('p', {}, h('strong', {}, summary), ' You can undo this.'), changeList(request, preview.changes), status],
    'Restore', () => restore(confirmed, done, status));
}

/** The value of a `datetime-local` input. @param {number} time */
function localTime(time) {
  const offsetMs = new Date(time).getTimezoneOffset() * 60_000;
  return new Date(time - offsetMs).toISOString().slice(0, 19);
}

/** @param {string} bucket @param {string} key A file, or a folder with its slash. @param {() => unknown} done */
export function restoreToTime(bucket, key, done) {
  form('Restore to a time', [
    h('p', {}, 'Deleted and overwritten files come back, and newer files go to the trash. You see the changes first.'),
    field('Time', 'time', { type: 'datetime-local', step: '1', required: true, value: localTime(Date.now() - HOUR_MS) }),
    field('Only changes by', 'by', {}, "A user name. Leave it empty to take back everybody's changes."),
    checkbox('If part of the history has expired, restore the rest', 'incomplete'),
  ], 'Preview', (/** @type {Record<string, string>} */ { time, by, incomplete }) => {
    const at = new Date(time).toISOString();
    return previewRestore({ bucket, path: key, at, by: by.trim() || undefined, allow_incomplete: Boolean(incomplete) }, done);
  });
}
