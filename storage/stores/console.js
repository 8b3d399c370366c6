// @ts-check
// The console page that lists external stores.

/** @typedef {{name: string, location: string, class: string, bytes: number, buckets: string[], draining: boolean, problems: string[]}} Store */

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function stores({ root, signal, kit }) {
  const { bytes, card, empty, get, h, path, put } = kit;
  /** @type {{stores: Store[], migration: {running: boolean, checked: number, error: string | null}}} */
  const { stores: list, migration } = await get(path('stores'), signal);
  const headings = ['Store', 'Location', 'Class', 'Size', 'Buckets', 'State'].map((text) => h('th', { scope: 'col' }, text));
  const rows = list.map((store) => {
    const state = store.problems.join('; ') || (store.draining ? 'Draining' : 'OK');
    const cells = [store.name, store.location, store.class, bytes(store.bytes), store.buckets.join(', '), state];
    return h('tr', {}, cells.map((text) => h('td', {}, text)));
  });
  const table = rows.length
    ? h('div', { class: 'scroll' }, h('table', {}, h('thead', {}, h('tr', {}, headings)), h('tbody', {}, rows)))
    : empty('folder', 'All data is on the nodes', h('p', {}, 'Add Ceph, S3 or WebDAV with ', h('code', {}, 'stead store add'), '.'));
  const progress = migration.error ? `Data is not being moved: ${migration.error}` : `Moving data: ${migration.checked} objects checked.`;
  const note = rows.length > 0 && (migration.running || migration.error) && h('p', { class: 'quiet' }, progress);
  put(root, h('h1', {}, 'Stores'), card('External stores', null, table, note));
}
