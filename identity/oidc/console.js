// @ts-check
// The console page that manages applications, and completes their sign-ins and logouts.

/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {{client_id: string, config: {redirect_uris: string[], post_logout_uris: string[], origin: string | null, groups: string[], public: boolean}}} Client */

const SIGN_IN_AGAIN = 'STEAD-0803';

/** @param {PageContext} context */
async function authorize({ root, params, me, kit: { failed, h, path, post, put } }) {
  const again = `/signin?again&${new URLSearchParams({ next: location.pathname + location.search })}`;
  if (!me.has_account) return location.replace(again);
  put(root, h('h1', {}, 'Signing in …'));
  return post(path('oidc', 'authorizations'), { request: params.get('request') }).then(({ url }) => location.replace(url), (error) => {
    if (error.code === SIGN_IN_AGAIN) location.replace(again);
    else put(root, h('h1', {}, 'Sign-in failed'), failed(error), h('a', { href: again }, 'Sign in as another user'));
  });
}

/** @param {PageContext} context */
async function manage(context) {
  const { root, signal, params, kit } = context;
  const { ask, button, card, checkbox, choices, chosen, cidText, confirmButton, empty, field, form, get, h, path, put, query, remove, showOnce, table, textArea, words } = kit;
  const url = (/** @type {string[]} */ ...parts) => path(...parts) + query({ tenant: params.get('tenant') });
  /** @type {[{issuer: string, clients: Client[]}, {groups: {name: string}[]}]} */
  const [{ issuer, clients }, { groups }] = await Promise.all([get(url('oidc', 'clients'), signal), get(url('groups'), signal)]);
  const edit = (/** @type {Client | undefined} */ old) => form(old ? `Edit ${old.client_id}` : 'New application', [
    !old && field('Name', 'name', { required: true }),
    textArea('Redirect URIs', 'redirect_uris', old?.config.redirect_uris.join('\n'), 2),
    textArea('URIs after a logout', 'post_logout_uris', old?.config.post_logout_uris.join('\n'), 2),
    field('Origin', 'origin', { value: old?.config.origin }, 'Only for forward authentication by a proxy.'),
    choices('Admit only these groups', 'groups', [...new Set([...groups.map((group) => group.name), ...old?.config.groups ?? []])], old?.config.groups),
    checkbox('Public client, without a secret', 'public', old?.config.public),
    old && checkbox('Replace the secret', 'new_secret'),
  ], 'Save', async (/** @type {Record<string, string>} */ values, /** @type {HTMLFormElement} */ element) => {
    const config = {
      ...old?.config, redirect_uris: words(values.redirect_uris), post_logout_uris: words(values.post_logout_uris),
      origin: values.origin || null, groups: chosen(element, 'groups'), public: 'public' in values,
    };
    const response = await ask(old ? 'PUT' : 'POST', url('oidc', 'clients', old?.client_id ?? values.name), { body: { config, new_secret: 'new_secret' in values } });
    const { client_id, client_secret } = await response.json();
    await manage(context);
    if (client_secret) showOnce(client_id, { Issuer: issuer, 'Client id': client_id, 'Client secret': client_secret });
  });
  const rows = clients.map((client) => {
    const { client_id: id, config } = client;
    return [id, config.groups.join(', ') || 'all users', [...config.redirect_uris, config.origin].join(' '), h('div', { class: 'row tight' },
      button('Edit', () => edit(client), id),
      confirmButton('Remove', id, 'Its tokens stop working.', () => remove(url('oidc', 'clients', id)).then(() => manage(context))))];
  });
  put(root, h('h1', {}, 'Applications'),
    card('Registered applications', button('New application', () => edit(undefined)), rows.length
      ? table(['Client id', 'Groups', 'Addresses', 'Actions'], rows)
      : empty('share', 'No applications', h('p', {}, 'Other applications can sign your users in with OpenID Connect.'))),
    card('Issuer', null, cidText(issuer, 'issuer')));
}

/** @param {PageContext} context */
export default function render(context) {
  const { root, params, me, kit: { attempt, button, h, put, signOut } } = context;
  if (params.has('request')) return authorize(context);
  if (!params.has('logout')) return manage(context);
  return put(root, h('h1', {}, 'Sign out?'), h('p', {}, 'An application asks to end your session in Stead and in all applications. ', button('Sign out everywhere', () => attempt(() => signOut(me)))));
}
