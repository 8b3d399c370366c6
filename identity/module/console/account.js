// @ts-check
// The console page for a user's own password, second factors, keys and sessions.

/** @typedef {import('../../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {Record<string, string>} Values */
/** @typedef {{id: string, label: string, created: string, expires: string | null}} Credential */
/**
 * @typedef {PageContext & {user: {id: string, name: string, tenant: string, provider: string | null, has_totp: boolean, roles: {role: string}[]},
 *   recovery_codes_left: number, passkeys: Credential[], keys: Credential[], sessions: Credential[],
 *   send: (method: string, parts: string[], body?: object) => Promise<any>}} Page
 */

const SIGN_IN_AGAIN = 'STEAD-0803';

/** @param {Page} page @param {{recovery_codes: string[]}} result */
const showCodes = ({ kit }, { recovery_codes }) =>
  kit.showOnce('Recovery codes', { Codes: recovery_codes.join(' ') }, kit.h('p', {}, 'Each replaces a code from the app once.'));

/** @param {Page} page */
async function enrol(page) {
  const { cidText, field, form, h, s } = page.kit;
  /** @type {{secret: string, qr: string[], token: string}} */
  const { secret, qr, token } = await page.send('POST', ['totp'], {});
  const modules = qr.flatMap((row, y) => [...row].map((dark, x) => (dark === '1' ? `M${x} ${y}h1v1h-1z` : '')));
  const picture = s('svg', { class: 'qr', viewBox: `-4 -4 ${qr.length + 8} ${qr.length + 8}`, role: 'img', 'aria-label': 'QR code', 'shape-rendering': 'crispEdges' }, s('path', { d: modules.join('') }));
  form('Add an authenticator app', [
    h('p', {}, 'Scan the code with the app, or type in the key.'), picture, cidText(secret, 'key'),
    field('Code from the app', 'code', { required: true, inputMode: 'numeric', autocomplete: 'one-time-code' }),
  ], 'Confirm', async (/** @type {Values} */ { code }) => showCodes(page, await page.send('PUT', ['totp'], { token, code })));
}

/** @param {Page} page */
function passwordCard(page) {
  const { kit: { attempt, button, card, confirmButton, field, form, h, toast }, user, send } = page;
  const change = () => form('Change password', [field('New password', 'password', { type: 'password', required: true, minLength: 10, autocomplete: 'new-password' }, 'Your other sessions end.')],
    'Save', (/** @type {Values} */ values) => send('PUT', ['password'], values).then(() => toast('Password changed')));
  const usedPassword = page.sessions.find((session) => session.id === page.me.access_key)?.label.startsWith('password');
  if (user.provider && !usedPassword && !user.has_totp) return card('Password', null, h('p', {}, `${user.provider} manages your password and second factor.`));
  return card('Password', !user.provider && button('Change password', change),
    user.provider && h('p', {}, `You sign in through ${user.provider}.`),
    h('p', {}, user.has_totp ? `A sign-in with a password also needs a code. Recovery codes left: ${page.recovery_codes_left}.` : 'An authenticator app adds a second factor to sign-ins with a password.'),
    h('div', { class: 'row' }, user.has_totp ? [
      button('New recovery codes', () => attempt(async () => showCodes(page, await send('POST', ['recovery-codes'], {})))),
      confirmButton('Remove', 'authenticator app', 'Your password alone will sign you in.', () => send('DELETE', ['totp'])),
    ] : button('Add an authenticator app', () => attempt(() => enrol(page)))));
}

/** @param {Page} page @param {Credential[]} items @param {string} kind @param {string} route */
function list({ kit: { ago, confirmButton, moment, table }, me, send }, items, kind, route) {
  return items.length > 0 && table(['Description', 'Id', 'Created', 'Expires', 'Actions'], items.map(({ id, label, created, expires }) => [
    label, id.slice(0, 24), ago(created), expires ? moment(expires) : 'never',
    id === me.access_key ? 'This session' : confirmButton('Revoke', `${kind} ${label}`, 'It stops working at once.', () => send('DELETE', [route, id])),
  ]));
}

/** @param {Page} page */
function passkeyCard(page) {
  const { kit: { button, card, createPasskey, field, form, h }, user, passkeys, send } = page;
  const add = () => form('Add a passkey', [field('Device name', 'name', { required: true, maxLength: 64 })], 'Continue', async (/** @type {Values} */ { name }) => {
    const { challenge } = await send('POST', ['passkeys'], {});
    const owner = { id: user.id, name: user.tenant === 'main' ? user.name : `${user.tenant}/${user.name}` };
    await send('PUT', ['passkeys'], { ...await createPasskey(challenge, owner, passkeys.map((passkey) => passkey.id)), name });
  });
  return !user.provider && card('Passkeys', button('Add a passkey', add), list(page, passkeys, 'passkey', 'passkeys') || h('p', {}, 'A passkey signs you in without a password or code.'));
}

/** @param {Page} page */
function keyCard(page) {
  const { attempt, bucketNames, button, card, checkbox, choices, chosen, field, form, h, showKey } = page.kit;
  const create = async () => form('New access key', [
    field('Description', 'label', { required: true }),
    choices('Restrict to buckets (optional)', 'buckets', await bucketNames()),
    field('Days until it expires', 'days', { type: 'number', min: 1, max: 36500 }, 'Optional.'),
    checkbox('Read-only', 'read_only'),
  ], 'Create key', async (/** @type {Values} */ { label, days, read_only }, /** @type {HTMLFormElement} */ element) => {
    showKey(label, await page.send('POST', ['credentials'], { label, buckets: chosen(element, 'buckets').map((bucket) => `bucket/${bucket}`), days: Number(days) || null, read_only: Boolean(read_only) }));
  });
  return card('Access keys', button('New key', () => attempt(create)), list(page, page.keys, 'key', 'credentials') || h('p', {}, 'Programs use an access key to act with your roles.'));
}

/** SMB cannot check the sign-in password, so it has its own. @param {Page} page */
function smbCard({ kit: { ask, button, card, confirmButton, field, form, h, path, toast }, user }) {
  /** @type {(method: string, done: string, body?: object) => Promise<void>} */
  const send = async (method, done, body) => {
    await ask(method, path('smb', 'passwords', user.name), { body }).catch((error) => {
      throw Object.assign(error, { next: error.status === 403 ? 'sign out and sign in again' : '' });
    });
    toast(done);
  };
  const set = () => form('Set SMB password', [field('SMB password', 'password', { type: 'password', required: true, minLength: 10, autocomplete: 'new-password' }, 'Do not reuse your sign-in password.')],
    'Save', (/** @type {Values} */ values) => send('POST', 'SMB password saved', values));
  return card('Network drives', [button('Set SMB password', set), confirmButton('Remove', 'SMB password', 'You can no longer open network drives with it.', () => send('DELETE', 'SMB password removed'))],
    h('p', {}, `To open a share in Finder or Explorer, sign in as ${user.name} with your SMB password.`));
}

/** The user types the code, so that a link from someone else is not enough. @param {Page} page */
function approveDevice({ kit: { field, form, h, toast }, send }) {
  form('Sign in a command line', [
    h('p', {}, 'Continue only if you ran ', h('code', {}, 'stead login'), ' yourself. That computer gets your access for seven days.'),
    field('Code that the command shows', 'user_code', { required: true, spellcheck: false }),
  ], 'Approve', (/** @type {Values} */ values) => send('POST', ['devices'], values).then(() => toast('Approved. Return to the command line.')));
}

/** @param {PageContext} context */
export default async function render(context) {
  const { root, signal, params, kit } = context;
  /** @type {Page['send']} */
  const send = async (method, parts, body) => {
    const response = await kit.ask(method, kit.path('account', ...parts), { body }).catch((error) => {
      if (error.code === SIGN_IN_AGAIN) location.assign(`/signin?again&${new URLSearchParams({ next: location.pathname + location.search })}`);
      throw error;
    });
    await render({ ...context, params: new URLSearchParams() });
    return response.status === 204 ? undefined : response.json();
  };
  const [account, { node }] = await Promise.all([kit.get(kit.path('account'), signal), kit.get(kit.path('overview'), signal)]);
  /** @type {Page} */
  const page = { ...context, ...account, send };
  const hasSmb = node.endpoints?.smb && page.user.tenant === 'main';
  const roles = [...new Set(page.user.roles.map((grant) => grant.role))].join(', ') || 'none';
  kit.put(root, kit.h('h1', {}, 'Account'), kit.h('p', { class: 'quiet' }, `${page.user.name}. Roles: ${roles}.`),
    passwordCard(page), passkeyCard(page), hasSmb && smbCard(page), keyCard(page), kit.card('Sessions', null, list(page, page.sessions, 'session', 'credentials')));
  if (params.has('device')) approveDevice(page);
}
