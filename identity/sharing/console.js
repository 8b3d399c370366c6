// @ts-check
// The console page that lists and ends shares and links.

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function render(context) {
  const { root, signal, me, kit } = context;
  const { card, empty, h, linkTable, loadShares, put, shareTable } = kit;
  const { shares, links } = await loadShares(signal);
  const deleted = await kit.get(kit.path('shares') + kit.query({ deleted: true }), signal);
  const reload = () => render(context);
  const hint = h('p', {}, 'Choose Share on a file or folder in ',
    me.has_folders ? h('a', { href: '/drive' }, 'My files') : h('a', { href: '/buckets' }, 'Buckets'), '.');
  put(root, h('h1', {}, 'Sharing'),
    card('Shared folders', null, shares.length ? shareTable(shares, reload, me) : empty('users', 'No folders are shared', hint)),
    card('Links', null, links.length ? linkTable(links, reload, true) : empty('share', 'No links', h('p', {}, 'A link opens a file or folder without an account.'))),
    deleted.shares.length + deleted.links.length > 0 && card('Deleted folders', null,
      h('p', { class: 'quiet' }, 'These shares and links work again if their folder is restored.'),
      deleted.shares.length > 0 && shareTable(deleted.shares, reload, me),
      deleted.links.length > 0 && linkTable(deleted.links, reload, true)));
}
