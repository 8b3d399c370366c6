// @ts-check
// The console page that lists held locks.

/** @typedef {{name: string, owner: string, token: number, ttl_s: number, since: string}} Lock */

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function locks({ root, signal, kit }) {
  const { ago, card, empty, get, h, path, put, query, span } = kit;
  /** @type {{items: Lock[], next?: string}} */
  const page = await get(path('locks') + query({ limit: 1000 }), signal);
  const headings = ['Lock', 'Owner', 'Token', 'Lease', 'Acquired'].map((text) => h('th', { scope: 'col' }, text));
  const rows = page.items.map((lock) =>
    h('tr', {}, [lock.name, lock.owner, lock.token, span(lock.ttl_s), ago(lock.since)].map((text) => h('td', {}, text))));
  const list = rows.length
    ? h('div', { class: 'scroll' }, h('table', {}, h('thead', {}, h('tr', {}, headings)), h('tbody', {}, rows)))
    : empty('lock', 'No locks are held', h('p', {}, 'Programs acquire locks with ', h('code', {}, 'stead lock run'), '.'));
  const more = page.next && h('p', { class: 'quiet' }, 'Only the first 1,000 are shown. Use stead lock list to see all.');
  put(root, h('h1', {}, 'Locks'), card('Held locks', null, list, more));
}
