// @ts-check
// The console page for users, groups and roles.

/** @typedef {import('../../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {Record<string, string>} Values */
/**
 * @typedef {{name: string, display_name: string, email: string, roles: {role: string, granted: string}[], groups: string[],
 *   provider: string | null, has_password: boolean, has_totp: boolean, passkeys: number, disabled: boolean}} User
 * @typedef {{name: string, roles: string[], members: string[]}} Group
 * @typedef {{name: string, description: string | null, policy: string}} Role
 * @typedef {PageContext & {users: User[], groups: Group[], roles: Role[], actions: string[], url: (...parts: string[]) => string,
 *   send: (method: string, parts: string[], body?: object) => Promise<void>}} Page
 */

const EXAMPLE = { Version: '2012-10-17', Statement: [{ Effect: 'Allow', Action: ['s3:Get*', 's3:List*'], Resource: ['arn:aws:s3:::photos', 'arn:aws:s3:::photos/*'] }] };

/** @param {{name: string}[]} items */
const names = (items) => items.map((item) => item.name);

/** @param {string[]} before @param {string[]} after */
const removed = (before, after) => before.filter((name) => !after.includes(name));

/** @param {Page} page @param {string} name */
async function invite({ kit, url }, name) {
  const invitation = await kit.post(url('users', name, 'invitation'));
  kit.showOnce(`Invitation for ${name}`, { Link: invitation.url }, kit.h('p', {}, `It sets the password, and works once until ${kit.moment(invitation.expires)}.`));
}

/** @param {Page} page @param {User} [user] */
function editUser(page, user) {
  const { checkbox, choices, chosen, field, form } = page.kit;
  const own = user?.roles.filter((grant) => grant.granted === 'directly').map((grant) => grant.role) ?? [];
  form(user ? `Edit ${user.name}` : 'New user', [
    !user && field('User name', 'name', { required: true, maxLength: 64, spellcheck: false }, 'Lowercase letters, digits and . _ - @'),
    field('Full name', 'display_name', { value: user?.display_name }),
    field('Email', 'email', { type: 'email', value: user?.email }),
    choices('Roles', 'roles', names(page.roles), own),
    choices('Groups', 'groups', names(page.groups), user?.groups),
    user && [checkbox('Disabled', 'disabled', user.disabled), checkbox('Remove the authenticator app and passkeys', 'reset')],
  ], user ? 'Save' : 'Create and invite', async (/** @type {Values} */ values, /** @type {HTMLFormElement} */ element) => {
    const [roles, groups] = [chosen(element, 'roles'), chosen(element, 'groups')];
    await page.send(user ? 'PUT' : 'POST', ['users', user?.name ?? values.name], {
      display_name: values.display_name, email: values.email, disabled: 'disabled' in values, reset_mfa: 'reset' in values,
      add_roles: removed(roles, own), remove_roles: removed(own, roles),
      add_groups: removed(groups, user?.groups ?? []), remove_groups: removed(user?.groups ?? [], groups),
    });
    if (!user) await invite(page, values.name);
  });
}

/** @param {Page} page */
function userCard(page) {
  const { attempt, button, card, confirmButton, empty, h, table } = page.kit;
  const rows = page.users.map((user) => [
    [h('strong', {}, user.name), user.disabled && h('span', { class: 'badge bad' }, 'disabled'), user.display_name !== user.name && h('div', { class: 'quiet' }, user.display_name)],
    [...new Set(user.roles.map((grant) => grant.role))].join(', '),
    user.groups.join(', '),
    [user.provider, user.has_password && 'password', user.has_totp && 'authenticator app', user.passkeys && 'passkey'].filter(Boolean).join(', ') || 'not set up',
    h('div', { class: 'row tight' },
      button('Edit', () => editUser(page, user), user.name),
      !user.provider && button('Invite', () => attempt(() => invite(page, user.name)), user.name),
      confirmButton('Delete', user.name, 'The user’s keys and personal data are destroyed. Its buckets and objects stay.', () => page.send('DELETE', ['users', user.name]))),
  ]);
  return card('People', button('New user', () => editUser(page)), rows.length
    ? table(['User', 'Roles', 'Groups', 'Sign-in', 'Actions'], rows)
    : empty('users', 'No users yet', h('p', {}, 'Start with an administrator for yourself.')));
}

/** @param {Page} page */
function groupCard({ kit, groups, roles, send }) {
  const { button, card, choices, chosen, confirmButton, field, form, h, table } = kit;
  const edit = (/** @type {Group | undefined} */ group) => form(group ? `Edit ${group.name}` : 'New group', [
    !group && field('Group name', 'name', { required: true }),
    choices('Roles', 'roles', names(roles), group?.roles),
  ], 'Save', (/** @type {Values} */ values, /** @type {HTMLFormElement} */ element) =>
    send(group ? 'PUT' : 'POST', ['groups', group?.name ?? values.name], { add_roles: chosen(element, 'roles'), remove_roles: removed(group?.roles ?? [], chosen(element, 'roles')) }));
  const rows = groups.map((group) => [group.name, group.roles.join(', '), group.members.join(', '), h('div', { class: 'row tight' },
    button('Edit', () => edit(group), `group ${group.name}`),
    confirmButton('Delete', `group ${group.name}`, 'Its members lose its roles.', () => send('DELETE', ['groups', group.name])))]);
  return card('Groups', button('New group', () => edit(undefined)), rows.length
    ? table(['Group', 'Roles', 'Members', 'Actions'], rows)
    : h('p', {}, 'A group gives its roles to its members.'));
}

/** @param {Page} page */
function roleCard({ kit, roles, actions, send }) {
  const { button, card, confirmButton, field, form, h, table, textArea } = kit;
  const edit = (/** @type {Role | undefined} */ role) => form(role ? `Edit ${role.name}` : 'New role', [
    !role && field('Role name', 'name', { required: true }),
    textArea('Policy', 'policy', role?.policy ?? JSON.stringify(EXAMPLE, null, 2), 14),
    h('p', { class: 'quiet' }, `Actions besides those of S3: ${actions.join(', ')}`),
  ], 'Save', (/** @type {Values} */ { name, policy }) => send(role ? 'PUT' : 'POST', ['roles', role?.name ?? name], { policy }));
  const rows = roles.map((role) => [role.name, role.description ?? 'Custom', !role.description && h('div', { class: 'row tight' },
    button('Edit', () => edit(role), `role ${role.name}`),
    confirmButton('Delete', `role ${role.name}`, 'No user or group may have it.', () => send('DELETE', ['roles', role.name])))]);
  return card('Roles', button('New role', () => edit(undefined)), table(['Role', 'Description', 'Actions'], rows));
}

/** @param {Page} page */
function checkCard({ kit, params }) {
  const { attempt, card, field, get, h, path, put, query } = kit;
  const result = h('p', { role: 'status' });
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const values = Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (event.target)));
    attempt(async () => {
      const { allowed, reason } = await get(path('access', 'check') + query({ ...values, tenant: params.get('tenant') }));
      put(result, h('strong', {}, allowed ? 'Allowed: ' : 'Denied: '), reason);
    });
  };
  return card('Check access', null, h('form', { class: 'row filters', onsubmit },
    field('User or key', 'user', { required: true }), field('Action', 'action', { required: true, value: 's3:GetObject' }),
    field('Resource', 'resource', { placeholder: 'BUCKET/KEY' }), h('button', { type: 'submit' }, 'Check')), result);
}

/** @param {PageContext} context */
export default async function render(context) {
  const { root, signal, params, kit } = context;
  const tenant = params.get('tenant');
  const url = (/** @type {string[]} */ ...parts) => kit.path(...parts) + kit.query({ tenant });
  /** @type {Page['send']} */
  const send = (method, parts, body) => kit.ask(method, url(...parts), { body }).then(() => render(context));
  const lists = await Promise.all(['users', 'groups', 'roles'].map((name) => kit.get(url(name), signal)));
  /** @type {Page} */
  const page = Object.assign({ ...context, url, send }, ...lists);
  kit.put(root, kit.h('h1', {}, 'Users', tenant && ` of ${tenant}`), [userCard, groupCard, roleCard, checkCard].map((part) => part(page)));
}
