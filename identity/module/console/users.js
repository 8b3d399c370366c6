// @ts-check
// The console page for users, groups and roles.

/** @typedef {import('../../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {Record<string, string>} Values */
/**
 * @typedef {{name: string, display_name: string, email: string, roles: {role: string, granted: string}[], groups: string[],
 *   provider: string | null, has_password: boolean, has_totp: boolean, passkeys: number, disabled: boolean, suspended: boolean}} User
 * @typedef {{kind: string, name: string, description: string, state: string, error: string | null}} Item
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

/** @param {Page} page @param {string} name @param {boolean} [isReset] */
async function invite({ kit, url }, name, isReset = false) {
  const invitation = await kit.post(url('users', name, 'invitation'));
  const { copy, dialog, h, moment } = kit;
  const body = h('div', { class: 'stack' },
    h('p', {}, `Send this link to ${name}, who opens it to choose a ${isReset ? 'new ' : ''}password. It works once, until ${moment(invitation.expires)}.`),
    h('dl', { class: 'facts' }, h('dt', {}, 'Link'), h('dd', {}, h('span', { class: 'cid' }, invitation.url))),
    h('p', { class: 'quiet' }, 'The link is not shown again. If it gets lost, create another.'));
  const action = h('button', { class: 'primary', type: 'button', onclick: () => copy(invitation.url, 'Link') }, 'Copy link');
  // The form that created the user closes first.
  setTimeout(() => dialog(`${isReset ? 'Password reset' : 'Invitation'} for ${name}`, body, [action]));
}

/** @param {Item} item */
const itemId = (item) => `${item.kind}/${item.name}`;

/** @param {Page['kit']} kit @param {Item} item */
const itemText = ({ h }, item) => h('span', { class: 'grow' }, item.description,
  h('div', { class: 'quiet cid' }, itemId(item)), item.error && h('div', { class: 'bad' }, item.error));

/** @param {Page['kit']} kit @param {string} title @param {Item[]} items @param {string} state */
function itemList(kit, title, items, state) {
  const rows = items.filter((item) => item.state === state).map((item) => itemText(kit, item));
  return rows.length > 0 && [kit.h('h3', {}, title), rows];
}

/** @param {Page} page @param {string} name */
async function offboard(page, name) {
  const { kit } = page;
  const { chosen, dialog, form, get, h } = kit;
  const route = page.url('users', name, 'offboarding');
  /** @type {{items: Item[]}} */
  const { items } = await get(route);
  const pending = items.filter((item) => item.state === 'pending');
  const optional = pending.filter((item) => item.kind !== 'user');
  const choice = (/** @type {Item} */ item) => h('label', { class: 'row tight item-choice' },
    h('input', { type: 'checkbox', name: 'end', checked: true, value: itemId(item) }), itemText(kit, item));
  form(`Offboard ${name}?`, [
    h('p', {}, `This disables ${name}, signs them out everywhere, and ends the selected items. No data is deleted.`),
    optional.length > 0 && h('fieldset', { class: 'stack' }, h('legend', {}, h('h3', {}, 'End these items')), optional.map(choice)),
    itemList(kit, 'Could not be listed', items, 'failed'),
    itemList(kit, 'Stays, for you to review', items, 'review'),
  ], 'Offboard', async (/** @type {Values} */ _, /** @type {HTMLFormElement} */ element) => {
    /** @type {{items: Item[]}} */
    const report = await kit.post(route, { keep: removed(optional.map(itemId), chosen(element, 'end')) });
    await render(page);
    const isComplete = report.items.every((item) => item.state !== 'failed');
    const sections = { failed: 'Failed', ended: 'Ended', kept: 'Kept', review: 'Stays, for you to review' };
    setTimeout(() => dialog(isComplete ? `${name} is offboarded` : `${name} is only partly offboarded`, h('div', { class: 'stack' },
      !isComplete && h('p', {}, 'Correct the causes below, and choose Offboard again.'),
      Object.entries(sections).map(([state, title]) => itemList(kit, title, report.items, state)))));
  }, true);
}

/** @param {Page} page @param {User} [user] */
function editUser(page, user) {
  const { checkbox, choices, chosen, field, form, h } = page.kit;
  // A custom role of this name has no description, and gives no home folder.
  const hasMember = page.roles.some((role) => role.name === 'member' && role.description);
  const isDisabled = Boolean(user?.disabled && !user.suspended);
  const own = user?.roles.filter((grant) => grant.granted === 'directly').map((grant) => grant.role) ?? [];
  form(user ? `Edit ${user.name}` : 'New user', [
    !user && field('User name', 'name', { required: true, maxLength: 64, spellcheck: false }, 'Lowercase letters, digits and . _ - @'),
    field('Full name', 'display_name', { value: user?.display_name }),
    field('Email', 'email', { type: 'email', value: user?.email }),
    choices('Roles', 'roles', names(page.roles), !user && hasMember ? ['member'] : own),
    !user && hasMember && h('p', { class: 'quiet' }, 'For family and friends, keep only member: it gives a private folder, and the folders that others share. A reader or writer can open everyone’s files.'),
    choices('Groups', 'groups', names(page.groups), user?.groups),
    user && [checkbox('Disabled', 'disabled', isDisabled), checkbox('Remove the authenticator app and passkeys', 'reset')],
  ], user ? 'Save' : 'Create and invite', async (/** @type {Values} */ values, /** @type {HTMLFormElement} */ element) => {
    const [roles, groups] = [chosen(element, 'roles'), chosen(element, 'groups')];
    await page.send(user ? 'PUT' : 'POST', ['users', user?.name ?? values.name], {
      display_name: values.display_name, email: values.email, reset_mfa: 'reset' in values,
      // An unchanged value would override a suspension by the user's provider.
      disabled: ('disabled' in values) === isDisabled ? null : !isDisabled,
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
    [h('strong', {}, user.name), ' ', user.disabled && h('span', { class: 'badge bad' }, user.suspended ? 'suspended' : 'disabled'), user.display_name !== user.name && h('div', { class: 'quiet' }, user.display_name)],
    [...new Set(user.roles.map((grant) => grant.role))].join(', '),
    user.groups.join(', '),
    [user.provider, user.has_password && 'password', user.has_totp && 'authenticator app', user.passkeys && 'passkey'].filter(Boolean).join(', ') || 'not set up',
    h('div', { class: 'row tight' },
      button('Edit', () => editUser(page, user), user.name),
      !user.provider && (user.has_password
        ? confirmButton('Reset password', user.name, 'The user’s password, SMB password and sessions end now. You get a link that sets a new password.', () => invite(page, user.name, true))
        : button('Invite', () => attempt(() => invite(page, user.name)), user.name)),
      button('Offboard', () => attempt(() => offboard(page, user.name)), user.name),
      confirmButton('Delete', user.name, 'The user’s keys and personal data are destroyed. Its buckets and objects stay. Choose Offboard first, to also end the access that it has set up for others.', () => page.send('DELETE', ['users', user.name]))),
  ]);
  return card('People', h('button', { class: 'primary', type: 'button', onclick: () => editUser(page) }, 'New user'), rows.length
    ? [h('p', { class: 'quiet' }, 'To add a family member, choose New user and send them the invitation link.'), table(['User', 'Roles', 'Groups', 'Sign-in', 'Actions'], rows)]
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
function checkCard({ kit, params, users }) {
  const { attempt, card, field, get, h, path, put, query, suggestField } = kit;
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
    suggestField('User or key', 'user', users.map((user) => user.name), { required: true }), field('Action', 'action', { required: true, value: 's3:GetObject' }),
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
