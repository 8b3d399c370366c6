// @ts-check
// The console page for the trash and this node's disk usage.

/** @typedef {{resource: string, id: number, deleted: string, deleted_by: string, expires: string, size_bytes: number, incomplete: boolean}} Entry */
/** @typedef {{tenant: string, resource: string} & Record<`${'size' | 'live' | 'snapshot' | 'history' | 'trash'}_bytes`, number>} Row */
/** @typedef {{measured: string | null, resources: Row[], garbage_bytes: number, files: Record<string, number>, total_bytes: number}} Usage */
/** @typedef {import('../web/assets/js/kit.js').PageContext} PageContext */

/** @param {PageContext} context */
async function trash(context) {
  const { button, bytes, card, empty, field, form, get, h, many, moment, path, post, table, toast } = context.kit;
  /** @type {{keep_days: number, items: Entry[]}} */
  const { keep_days: days, items } = await get(path('trash'), context.signal);
  /** @param {string} action @param {object} request */
  const send = async (action, request) => {
    const { notes } = await post(path('trash', action), request);
    await resources(context);
    for (const note of notes) toast(note);
  };
  const rows = items.reverse().map(({ resource, id, ...entry }) => {
    const restore = () => form(`Restore ${resource}`, [field('Name', 'name', { value: resource.split('/')[1], required: true })], 'Restore',
      (/** @type {{name: string}} */ { name }) => send('restore', { resource, id, as: name }));
    const purge = async () => {
      const { lossList } = await context.kit.loadLosses();
      const losses = await lossList([{ change: 'purge', resource }], { id });
      form(`Purge ${resource}?`, [losses], 'Purge', () => send('purge', { resource, id }), true);
    };
    return [entry.incomplete ? `${resource} (lacks its last writes)` : resource, entry.size_bytes ? bytes(entry.size_bytes) : '',
      `${moment(entry.deleted)} by ${entry.deleted_by}`, moment(entry.expires),
      h('div', { class: 'row end' }, button('Restore', restore, resource),
        button('Purge', purge, resource))];
  });
  return card('Trash', null, rows.length ? table(['Resource', 'Size', 'Deleted', 'Expires', 'Actions'], rows)
    : empty('trash', 'The trash is empty', h('p', {}, days ? `Deleted resources stay for ${many(days, 'day')}.` : 'Deletions are permanent.')));
}

/** @param {PageContext} context */
async function usage({ kit, me, signal }) {
  const { bytes, card, get, h, moment, path, table } = kit;
  /** @type {Usage} */
  const report = await get(path('usage'), signal);
  const rows = report.resources.map((row) => [row.tenant === me.tenant ? row.resource : `${row.tenant}:${row.resource}`,
    ...[row.size_bytes, row.live_bytes, row.snapshot_bytes, row.history_bytes, row.trash_bytes].map((size) => (size ? bytes(size) : ''))]);
  const files = Object.values(report.files).reduce((sum, size) => sum + size, 0);
  return card('Disk usage on this node', null, table(['Resource', 'Size', 'Live', 'Snapshots', 'History', 'Trash'], rows),
    h('p', {}, report.measured
      ? `${bytes(report.total_bytes)} in all, with ${bytes(report.garbage_bytes)} of garbage and ${bytes(files)} of logs and other files. Measured at ${moment(report.measured)}.`
      : 'This is an estimate. The node is measuring; reload the page later.'));
}

/** @param {PageContext} context */
export default async function resources(context) {
  const cards = await Promise.all([trash(context), context.me.may_operate ? usage(context) : null]);
  context.kit.put(context.root, context.kit.h('h1', {}, 'Usage and trash'), ...cards);
}
