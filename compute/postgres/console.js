// @ts-check
// The console page that lists managed PostgreSQL databases.

/** @typedef {{name: string, phase: string, message: string, node: string | null, image: string | null, major: number | null, size_bytes: number, history_bytes: number, oldest: string, clients: string[]}} Database */

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function postgres({ root, signal, kit }) {
  const { ago, bytes, card, empty, get, h, path, put } = kit;
  /** @type {Database[]} */
  const all = await get(path('postgres'), signal);
  const headings = ['Database', 'State', 'Node', 'Runs', 'Size', 'WAL', 'History starts', 'Apps'];
  const rows = all.map((one) => [
    one.name,
    one.message ? `${one.phase}: ${one.message}` : one.phase,
    one.node ?? 'None',
    one.image ?? `PostgreSQL ${one.major}`,
    bytes(one.size_bytes),
    bytes(one.history_bytes),
    ago(one.oldest),
    one.clients.join(', '),
  ]);
  const head = h('thead', {}, h('tr', {}, headings.map((text) => h('th', { scope: 'col' }, text))));
  const body = h('tbody', {}, rows.map((row) => h('tr', {}, row.map((cell) => h('td', {}, cell)))));
  /** @type {(text: string, command: string) => Node} */
  const hint = (text, command) => h('p', { class: 'quiet' }, text, h('code', {}, command), '.');
  const content = rows.length
    ? [h('div', { class: 'scroll' }, h('table', {}, head, body)), hint('Get an address with ', 'stead db url NAME')]
    : [empty('buckets', 'No PostgreSQL databases', hint('Create one with ', 'stead db create NAME --engine postgres'))];
  put(root, h('h1', {}, 'PostgreSQL'), card('Managed databases', null, ...content));
}
