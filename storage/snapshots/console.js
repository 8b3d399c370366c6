// @ts-check
// The console page that lists, creates and deletes snapshots of buckets.

/** @typedef {{bucket: string, name: string, created: string}} Snapshot */

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function snapshots(context) {
  const { root, signal, me, kit } = context;
  const { card, empty, field, form, get, h, moment, path, post, put, remove, span, table } = kit;
  /** @type {{snapshots: Snapshot[], schedules: Record<string, {every_secs: number, keep: number, calendar?: {cron: string | null}}>}} */
  const list = await get(path('snapshots'), signal);
  const create = () => form('Create a snapshot', [field('Bucket', 'bucket', { required: true }), field('Name', 'name', {}, 'Defaults to the current time.')], 'Create',
    async (/** @type {{bucket: string, name: string}} */ { bucket, name }) => {
      await post(path('snapshots', bucket), { name: name || null });
      await snapshots(context);
    });
  const confirm = (/** @type {Snapshot} */ { bucket, name }) =>
    form(`Delete snapshot ${name}?`, [h('p', {}, `Data of ${bucket} that only this snapshot keeps will be lost.`)], 'Delete', async () => {
      await remove(path('snapshots', bucket, name));
      await snapshots(context);
    }, true);
  const rows = [...list.snapshots].reverse().map((snapshot) =>
    [snapshot.bucket, snapshot.name, moment(snapshot.created), !me.read_only && h('button', { onclick: () => confirm(snapshot) }, 'Delete')]);
  const schedules = Object.entries(list.schedules).map(([bucket, schedule]) => [bucket, schedule.calendar?.cron ?? span(schedule.every_secs), schedule.keep]);
  put(
    root,
    h('h1', {}, 'Snapshots'),
    card('Bucket snapshots', !me.read_only && h('button', { onclick: create }, 'Create snapshot'), rows.length
      ? table(['Bucket', 'Name', 'Created', 'Actions'], rows)
      : empty('clock', 'No snapshots', h('p', {}, 'Schedule them with ', h('code', {}, 'stead snapshot schedule'), '.'))),
    schedules.length > 0 && card('Schedules', null, table(['Bucket', 'Schedule', 'Newest kept'], schedules)),
  );
}
