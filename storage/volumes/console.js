// @ts-check
// The console page that lists volumes and their snapshots.

/** @typedef {{name: string, size_bytes: number, allocated_bytes: number | null, node: string | null, snapshots: number, schedule: {every_secs: number, keep: number} | null}} Volume */
/** @typedef {{name: string, created: string, size_bytes: number, allocated_bytes: number}} Snapshot */

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function volumes({ root, signal, params, kit }) {
  const { ago, bytes, card, empty, get, h, path, put } = kit;
  /** @type {(headings: string[], rows: (string | Node)[][], none: string, command: string) => Node} */
  const table = (headings, rows, none, command) => {
    if (!rows.length) return empty('buckets', none, h('p', {}, 'Create one with ', h('code', {}, command), '.'));
    const head = h('tr', {}, headings.map((text) => h('th', { scope: 'col' }, text)));
    const body = rows.map((row) => h('tr', {}, row.map((cell) => h('td', {}, cell))));
    return h('div', { class: 'scroll' }, h('table', {}, h('thead', {}, head), h('tbody', {}, body)));
  };
  /** @type {Volume[]} */
  const all = await get(path('volumes'), signal);
  const rows = all.map(({ name, size_bytes: size, allocated_bytes: allocated, node, snapshots, schedule }) => [
    h('a', { href: `/volumes?name=${encodeURIComponent(name)}` }, name),
    bytes(size),
    allocated === null ? 'In Ceph' : bytes(allocated),
    node ?? 'Not attached',
    schedule ? `${snapshots} (scheduled)` : String(snapshots),
  ]);
  const headings = ['Volume', 'Size', 'Allocated', 'Attached to', 'Snapshots'];
  const cards = [card('All volumes', null, table(headings, rows, 'No volumes', 'stead volume create NAME --size 10G'))];
  const selected = all.find(({ name }) => name === params.get('name'))?.name;
  if (selected) {
    /** @type {Snapshot[]} */
    const snapshots = await get(path('volumes', selected, 'snapshots'), signal);
    const cells = snapshots.map((one) => [one.name, ago(one.created), bytes(one.size_bytes), bytes(one.allocated_bytes)]);
    const command = `stead volume snapshot create ${selected}@NAME`;
    cards.push(card(`Snapshots of ${selected}`, null, table(['Snapshot', 'Created', 'Size', 'Allocated'], cells, 'No snapshots', command)));
  }
  put(root, h('h1', {}, 'Volumes'), ...cards);
}
