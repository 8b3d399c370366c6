// @ts-check
// The console page that creates, schedules, compares, restores and deletes snapshots of buckets.

/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {import('../../operations/web/assets/js/schedule.js').Schedule} Schedule */
/** @typedef {{bucket: string, name: string, created: string, folder?: string}} Snapshot */
/** @typedef {{bucket: string, name: string, folder: string, actor: string, files: number, since: string, expires: string, pin: string | null, restored: boolean, undo: string, undo_position: number}} MassChange */
/** @typedef {'added' | 'modified' | 'deleted'} Kind */
/** @typedef {{changes: {key: string, change: Kind}[], next: string | null}} Diff */
/** @typedef {PageContext & {snapshots: Snapshot[], mass_changes?: MassChange[], schedules: Record<string, Schedule>, buckets: string[], refresh: () => Promise<void>}} Page */
/** @typedef {Record<string, string>} Values */

const LISTED_CHANGES = 100;

/**
 * Counts all changes since a snapshot, and lists the first of them.
 * @param {Page} page @param {Snapshot} snapshot @param {Record<Kind, string>} labels @param {string} [to]
 */
async function changes({ kit, signal }, { bucket, name }, labels, to) {
  const { count, get, h, path, query, table } = kit;
  const [totals, rows] = [new Map(), /** @type {string[][]} */ ([])];
  let after = null;
  do {
    /** @type {Diff} */
    const page = await get(path('snapshots', bucket, name, 'diff') + query({ to, after }), signal);
    for (const { key, change } of page.changes) {
      totals.set(labels[change], (totals.get(labels[change]) ?? 0) + 1);
      if (rows.length < LISTED_CHANGES) rows.push([key, labels[change]]);
    }
    after = page.next;
  } while (after);
  if (!rows.length) return h('p', {}, 'No file differs.');
  const summary = [...totals].map(([label, total]) => `${label}: ${count(total)}.`).join(' ');
  return [h('p', {}, h('strong', {}, summary), rows.length === LISTED_CHANGES && ` The first ${LISTED_CHANGES} are listed.`),
    h('div', { class: 'listing', tabindex: '0' }, table(['File', 'Change'], rows))];
}

/** @param {Page} page @param {Snapshot} snapshot */
function compare(page, snapshot) {
  const { dialog, failed, h, put, select, waiting } = page.kit;
  const later = page.snapshots.filter((other) => other.bucket === snapshot.bucket && other.created > snapshot.created);
  const choice = select('Compare with', 'to', [['', 'The present'], ...later.map(({ name }) => [name, name])]);
  const result = h('div');
  const load = async () => {
    const own = h('div', {}, waiting(3));
    put(result, own);
    put(own, await changes(page, snapshot, { added: 'Added', modified: 'Modified', deleted: 'Deleted' }, choice.querySelector('select').value).catch(failed));
  };
  choice.addEventListener('change', load);
  dialog(`Changes since ${snapshot.name}`, [choice, result], [], true);
  load();
}

/** Makes a bucket equal to a snapshot, page by page. @param {Page} page @param {Snapshot} snapshot @param {object} request @param {HTMLElement} status */
async function restore({ kit: { many, path, post, toast } }, { bucket, name }, request, status) {
  let [after, changed] = [/** @type {string | null} */ (null), 0];
  do {
    /** @type {Diff & {unreadable?: string, closed?: string[]}} */
    const page = await post(path('snapshots', bucket, name, 'restore'), { ...request, after });
    if (page.unreadable) toast(`${page.unreadable} is unreadable in the snapshot`, { bad: true, next: 'Restore it from a backup.' });
    if (page.closed) toast(`${many(page.closed.length, 'file')} restored with narrower permissions, including ${page.closed[0]}`, { next: 'Nobody gains access by a restore. `stead reopen` gives files their saved permissions.' });
    [after, changed] = [page.next, changed + page.changes.length];
    status.textContent = `${many(changed, 'file')} done. Keep this page open.`;
  } while (after);
}

/** @param {Page} page @param {Snapshot} snapshot */
async function rollBack(page, snapshot) {
  const { form, h, path, post, toast } = page.kit;
  const { bucket, name } = snapshot;
  const status = h('p', { role: 'status', class: 'result' });
  /** @type {Snapshot | undefined} */
  let previous;
  form(`Roll back ${bucket} to ${name}?`, [
    h('p', {}, `This changes the whole bucket ${bucket}, for all of its users. A new snapshot keeps the present state, so you can undo it.`),
    await changes(page, snapshot, { added: 'Will be deleted', modified: 'Will be reverted', deleted: 'Will be restored' }), status,
  ], 'Roll back', async () => {
    // A second attempt must not take a partly restored bucket for the previous state.
    previous ??= await post(path('snapshots', bucket), { name: null });
    await restore(page, snapshot, {}, status).finally(page.refresh);
    toast(`Rolled back ${bucket}. Snapshot ${previous?.name} has the previous state.`);
  }, true);
}

/** @param {Page} page @param {Snapshot} snapshot */
function clone(page, snapshot) {
  const { field, form, h, toast } = page.kit;
  const status = h('p', { role: 'status', class: 'result' });
  form(`Clone ${snapshot.name}`, [field('New bucket', 'into', { required: true, value: `${snapshot.bucket}-copy` }, 'It shares its data with the snapshot.'), status],
    'Clone', async (/** @type {Values} */ { into }) => {
      await restore(page, snapshot, { into, create: true }, status);
      toast(`Created bucket ${into}`);
      await page.refresh();
    });
}

/** @param {Page} page */
function massChangeCard({ kit, me, mass_changes: list, refresh }) {
  if (!list) return null;
  const { card, confirmButton, count, h, moment, path, remove, rowActions, table } = kit;

  const rows = list.map((change) => {
    const folder = `${change.bucket}/${change.folder}`;
    const release = () => remove(path('snapshots', change.bucket, change.name)).then(refresh);
    return [
      folder, change.actor, `At least ${count(change.files)}`, moment(change.since),
      change.pin ? moment(change.expires) : 'Not pinned', change.restored ? 'Restored' : h('code', {}, change.undo),
      !me.read_only && rowActions(confirmButton('Release', `the pin of ${folder}`, 'The alert ends, and files that only the pin keeps will be lost.', release)),
    ];
  });
  return card('Mass changes', null, [
    h('p', {}, 'One user overwrote, renamed or deleted a large part of a folder. If that was not intended, stop their device, and run the command.'),
    table(['Folder', 'User', 'Files', 'Began', 'Pinned until', 'To undo it', 'Actions'], rows),
  ]);
}

/** @param {Page} page */
function snapshotCard(page) {
  const { attempt, button, card, confirmButton, empty, field, form, h, moment, path, post, remove, rowActions, picker, table } = page.kit;
  const mayWrite = !page.me.read_only;
  const create = () => form('Create a snapshot', [picker('Bucket', 'bucket', page.buckets), field('Name', 'name', {}, 'Defaults to the current time.')],
    'Create', (/** @type {Values} */ { bucket, name }) => post(path('snapshots', bucket), { name: name || null }).then(page.refresh));
  const rows = [...page.snapshots].sort((a, b) => b.created.localeCompare(a.created)).map((snapshot) => {
    const { bucket, name } = snapshot;
    const subject = `snapshot ${name} of ${bucket}`;
    return [name, bucket, moment(snapshot.created), mayWrite && rowActions(
      button('Compare', () => compare(page, snapshot), subject),
      button('Roll back', () => attempt(() => rollBack(page, snapshot)), subject),
      button('Clone', () => clone(page, snapshot), subject),
      confirmButton('Delete', subject, 'Data that only this snapshot keeps will be lost.', () => remove(path('snapshots', bucket, name)).then(page.refresh)))];
  });
  return card('Bucket snapshots', mayWrite && button('Create snapshot', create), rows.length
    ? table(['Name', 'Bucket', 'Created', 'Actions'], rows)
    : empty('clock', 'No snapshots', h('p', {}, 'A snapshot keeps a bucket as it is now, and copies no data. It is not a backup.')));
}

/** @param {Page} page */
async function scheduleCard({ kit, me, schedules, buckets, refresh }) {
  const { ask, button, card, confirmButton, form, h, path, remove, rowActions, picker, table } = kit;
  const { confirmSchedule, describeRetention, describeTiming, readSchedule, scheduleFields } = await kit.loadSchedule();
  const edit = (/** @type {string} */ bucket, /** @type {Schedule} */ current) => form(bucket ? `Schedule of ${bucket}` : 'Add a schedule', [
    !bucket && picker('Bucket', 'bucket', buckets), scheduleFields(current),
    h('p', { class: 'quiet' }, 'Scheduled snapshots that no rule keeps are deleted. Stricter rules wait for the trash period.'),
  ], 'Save', async (/** @type {Values} */ values) => {
    if (!bucket && Object.hasOwn(schedules, values.bucket)) throw new Error(`${values.bucket} already has a schedule. Edit that one.`);
    const schedule = readSchedule(values, current);
    const name = bucket || values.bucket;
    await confirmSchedule({ kind: 'bucket', name, key: 'snapshots' }, schedule, async () => {
      await ask('PUT', path('snapshot-schedules', name), { body: { ...schedule, every_secs: schedule.every_secs ?? 0 } });
      await refresh();
    });
  });
  const rows = Object.entries(schedules).map(([bucket, schedule]) => [bucket, describeTiming(schedule), describeRetention(schedule), !me.read_only && rowActions(
    button('Edit', () => edit(bucket, schedule), `the schedule of ${bucket}`),
    confirmButton('Stop', `the schedule of ${bucket}`, 'Its snapshots remain.', () => remove(path('snapshot-schedules', bucket)).then(refresh)))]);
  return card('Schedules', !me.read_only && button('Add schedule', () => edit('', { every_secs: 86400, keep: 30 })),
    rows.length ? table(['Bucket', 'Schedule', 'Keeps', 'Actions'], rows) : h('p', { class: 'quiet' }, 'No bucket has a schedule.'));
}

/** @param {PageContext} context */
export default async function snapshots(context) {
  const { root, signal, kit: { bucketNames, get, h, path, put } } = context;
  const [list, buckets] = await Promise.all([get(path('snapshots'), signal), bucketNames()]);
  /** @type {Page} */
  const page = { ...context, ...list, buckets, refresh: () => snapshots(context) };
  page.snapshots = page.snapshots.filter((snapshot) => snapshot.folder === undefined);
  put(root, h('h1', {}, 'Snapshots'), massChangeCard(page), await scheduleCard(page), snapshotCard(page));
}
