// @ts-check
// The console page that searches sign-ins and changes to access.

/** @typedef {Record<'at' | 'tenant' | 'actor' | 'action' | 'target' | 'protocol', string> & {address: string | null}} Entry */

/** @param {import('../../../operations/web/assets/js/kit.js').PageContext} context */
export default async function render({ root, signal, params, me, go, kit }) {
  const { attempt, button, card, checkbox, empty, field, get, h, moment, path, post, put, query, table } = kit;
  const filter = Object.fromEntries(params);
  /** @type {{entries: Entry[], next: number | null}} */
  const { entries, next } = await get(path('audit') + query(filter), signal);
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    go(`/audit${query({ tenant: filter.tenant, ...Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (event.target))) })}`);
  };
  const rows = entries.map((entry) => [moment(entry.at), entry.tenant, entry.actor, entry.action, entry.target, `${entry.protocol} ${entry.address ?? ''}`]);
  const unblock = button('Lift all blocks', () => attempt(() => post(path('access', 'unblock')), 'Blocks lifted'));
  put(root, h('h1', {}, 'Audit', filter.tenant && ` of ${filter.tenant}`),
    h('form', { class: 'row filters', role: 'search', onsubmit },
      field('Words', 'search', { type: 'search', value: filter.search }),
      checkbox('Failed sign-ins', 'failed', 'failed' in filter, 'true'), h('button', { type: 'submit' }, 'Search')),
    card(filter.failed ? 'Failed sign-ins' : 'Sign-ins and changes', filter.failed && me.may_manage_cluster && unblock,
      rows.length ? table(['Time', 'Tenant', 'User', 'Action', 'Details', 'From'], rows) : empty('log', 'No entry matches'),
      next && h('a', { href: `/audit${query({ ...filter, cursor: next })}` }, 'Older entries')));
}
