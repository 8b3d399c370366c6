// @ts-check
// The console page that manages volumes and their snapshots.

/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {{name: string, size_bytes: number, allocated_bytes: number | null, node: string | null, snapshots: number, schedule: {every_secs: number, keep: number} | null}} Volume */
/** @typedef {{name: string, created: string, size_bytes: number, allocated_bytes: number}} Snapshot */
/** @typedef {Record<string, string>} Values */

const GIB = 2 ** 30;
const SECTOR_BYTES = 512;

/** @param {string} gibibytes */
const toBytes = (gibibytes) => Math.round((Number(gibibytes) * GIB) / SECTOR_BYTES) * SECTOR_BYTES;
/** @param {string} name */
const pageOf = (name) => `/volumes?name=${encodeURIComponent(name)}`;

/** @param {PageContext} context @param {number} gibibytes @param {string} [hint] */
const sizeField = ({ kit }, gibibytes, hint) => kit.field('Size (GiB)', 'size', { type: 'number', min: 0.001, max: 16384, step: 'any', value: gibibytes, required: true }, hint);
/** @param {PageContext} context @param {string} label */
const nameField = ({ kit }, label) => kit.field(label, 'name', { required: true, spellcheck: false });

/** @param {PageContext} context @param {Volume} volume */
function volumeActions(context, { name, size_bytes: size, snapshots }) {
  const { go, kit: { button, checkbox, form, h, many, path, post, query, remove } } = context;
  const url = path('volumes', name);
  const resize = () => form(`Resize ${name}`, [
    sizeField(context, size / GIB, 'The file system on the volume does not change with it.'),
    checkbox('Allow shrinking, which discards the data at the end', 'shrink'),
  ], 'Resize', async (/** @type {Values} */ values) => {
    await post(`${url}/resize`, { size_bytes: toBytes(values.size), shrink: Boolean(values.shrink) });
    await go(pageOf(name));
  });
  const snapshot = () => form(`Take a snapshot of ${name}`, nameField(context, 'Snapshot name'), 'Take snapshot', async (/** @type {Values} */ values) => {
    await post(path('volumes', name, 'snapshots', values.name));
    await go(pageOf(name));
  });
  const discard = () => form(`Delete ${name}?`, [
    h('p', {}, 'The volume moves to the trash.'),
    snapshots > 0 && checkbox(`Also delete its ${many(snapshots, 'snapshot')}`, 'snapshots'),
  ], 'Delete', async (/** @type {Values} */ values) => {
    await remove(`${url}${query({ snapshots: values.snapshots && true })}`);
    await go('/volumes');
  }, true);
  return h('div', { class: 'row tight' }, button('Snapshot', snapshot, name), button('Resize', resize, name), button('Delete', discard, name));
}

/** @param {PageContext} context @param {string} volume @param {string} snapshot */
function snapshotActions(context, volume, snapshot) {
  const { go, kit: { button, confirmButton, form, h, path, post, remove, toast } } = context;
  const url = path('volumes', volume, 'snapshots', snapshot);
  const clone = () => form(`Clone ${volume}@${snapshot}`, nameField(context, 'New volume'), 'Clone', async (/** @type {Values} */ { name }) => {
    await post(`${url}/clone`, { name });
    await go(pageOf(name));
  });
  const rollBack = async () => {
    const { previous } = await post(`${url}/restore`);
    toast(`Rolled ${volume} back to ${snapshot}. Snapshot ${previous} has the previous state.`);
    await go(pageOf(volume));
  };
  return h('div', { class: 'row tight' },
    confirmButton('Roll back to', snapshot, `A snapshot keeps the present state of ${volume} for the trash period, so you can undo it. Stop its app or machine first.`, rollBack),
    button('Clone', clone, snapshot),
    confirmButton('Delete', `snapshot ${snapshot}`, 'The volume and its clones keep their data.', () => remove(url).then(() => go(pageOf(volume)))));
}

/** @param {PageContext} context */
export default async function volumes(context) {
  const { root, signal, params, go, me, kit: { ago, button, bytes, card, empty, form, get, h, path, post, put, table } } = context;
  /** @type {Volume[]} */
  const all = await get(path('volumes'), signal);
  /** Appends a column for those who can change volumes. @type {(cells: unknown[], last: unknown) => any[]} */
  const withActions = (cells, last) => (me.read_only ? cells : [...cells, last]);
  const rows = all.map((one) => withActions([
    h('a', { href: pageOf(one.name) }, one.name),
    bytes(one.size_bytes),
    one.allocated_bytes === null ? 'In Ceph' : bytes(one.allocated_bytes),
    one.node ?? 'Not attached',
    one.schedule ? `${one.snapshots} (scheduled)` : String(one.snapshots),
  ], volumeActions(context, one)));
  const create = () => form('Create a volume', [nameField(context, 'Name'), sizeField(context, 10, 'Only written data takes space.')], 'Create',
    async (/** @type {Values} */ { name, size }) => {
      await post(path('volumes', name), { size_bytes: toBytes(size) });
      await go(pageOf(name));
    });
  const none = empty('buckets', 'No volumes', h('p', {}, 'A volume is a replicated disk for an app, a virtual machine or another computer.'));
  const headings = withActions(['Volume', 'Size', 'Allocated', 'Attached to', 'Snapshots'], 'Actions');
  const cards = [card('All volumes', !me.read_only && button('Create volume', create), rows.length ? table(headings, rows) : none)];
  const selected = all.find(({ name }) => name === params.get('name'))?.name;
  if (selected) {
    /** @type {Snapshot[]} */
    const snapshots = await get(path('volumes', selected, 'snapshots'), signal);
    const cells = snapshots.map((one) => withActions([one.name, ago(one.created), bytes(one.size_bytes), bytes(one.allocated_bytes)], snapshotActions(context, selected, one.name)));
    const list = cells.length ? table(withActions(['Snapshot', 'Created', 'Size', 'Allocated'], 'Actions'), cells) : empty('clock', 'No snapshots');
    cards.push(card(`Snapshots of ${selected}`, null, list));
  }
  put(root, h('h1', {}, 'Volumes'), ...cards);
}
