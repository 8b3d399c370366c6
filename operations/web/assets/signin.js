// @ts-check
// The sign-in page. Each method yields an access key, whose secret only signs a challenge and is never stored.
import { usePasskey } from './js/passkeys.js';

const API = '/api/v1/signin';
const CODE_REQUIRED = 'STEAD-0801';
const parameters = new URLSearchParams(location.search);
const fragment = location.hash.slice(1);

/** @param {string} id */
const element = (id) => /** @type {HTMLInputElement} */ (document.getElementById(id));

/** @param {string} text @param {string} [className] */
const say = (text, className = '') => Object.assign(element('say'), { textContent: text, className });

/** The page to open afterwards. It must be one of this console. @param {string | null} next */
function destination(next) {
  const url = URL.canParse(next ?? '/', location.origin) ? new URL(next ?? '/', location.origin) : undefined;
  return url?.origin === location.origin ? url.href : '/';
}

/** @param {string} url @param {object} [body] */
async function post(url, body = {}) {
  const response = await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) })
    .catch(() => { throw new Error('the node is not responding'); });
  const result = await response.json().catch(() => ({}));
  if (!response.ok) throw new Error(result.detail ?? `the node returned HTTP ${response.status}`, { cause: result.code });
  return result;
}

/** @param {{access_key: string, secret_key: string}} key */
async function enter({ access_key, secret_key }, next = parameters.get('next')) {
  const encoder = new TextEncoder();
  if (!secret_key) throw new Error('the secret key is empty');
  const key = await crypto.subtle.importKey('raw', encoder.encode(secret_key), { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
  const { challenge } = await post('/session/challenge');
  const mac = await crypto.subtle.sign('HMAC', key, encoder.encode(`stead-console-sign-in\n${access_key}\n${challenge}`));
  await post('/session', { access_key, challenge, signature: Array.from(new Uint8Array(mac), (byte) => byte.toString(16).padStart(2, '0')).join('') });
  location.replace(destination(next));
}

/** @param {() => Promise<unknown>} work */
async function attempt(work) {
  say('Signing in …');
  await work().catch((/** @type {Error} */ error) => {
    if (error.cause !== CODE_REQUIRED) return say(`Sign-in failed: ${error.message}.`, 'bad');
    element('code-field').hidden = false;
    element('code').focus();
    return say('Enter the code from your authenticator app.');
  });
  for (const id of ['secret-key', 'code']) element(id).value = '';
}

/** @param {string} id @param {() => Promise<unknown>} work */
const onSubmit = (id, work) => element(id).addEventListener('submit', (event) => {
  event.preventDefault();
  attempt(work);
});

/** @param {string} invitation */
async function showInvitation(invitation) {
  element('invited').value = (await post(`${API}/invitation`, { token: invitation })).user;
  [element('methods').hidden, element('invitation-form').hidden] = [true, false];
  say('Welcome. Choose a password for your account.');
  onSubmit('invitation-form', async () => {
    const password = element('new-password').value;
    const { user } = await post(`${API}/invitation`, { token: invitation, password });
    [element('user').value, element('password').value] = [user, password];
    [element('methods').hidden, element('invitation-form').hidden] = [false, true];
    await enter(await post(`${API}/password`, { user, password }), parameters.get('next'));
  });
}

/** @param {string} provider */
async function leaveFor(provider) {
  const { url, redirect_uri, flow } = await post(`${API}/providers/${encodeURIComponent(provider)}/start`);
  const next = parameters.get('next') ?? '/';
  // The flow must be stored at the origin that the provider returns to.
  if (new URL(redirect_uri).origin !== location.origin) return location.assign(`${redirect_uri}?${new URLSearchParams({ provider, next })}`);
  sessionStorage.setItem('sso', JSON.stringify({ provider, flow, next }));
  return location.assign(url);
}

async function returnFromProvider() {
  const [{ provider, flow, next }, query] = [JSON.parse(sessionStorage.getItem('sso') ?? '{}'), location.search];
  sessionStorage.removeItem('sso');
  history.replaceState(null, '', '/signin');
  if (!flow) throw new Error('it was started in another tab, or has already finished');
  await enter(await post(`${API}/providers/${encodeURIComponent(provider)}/finish`, { flow, query }), next);
}

async function listProviders() {
  const response = await fetch(`${API}/providers?${new URLSearchParams({ tenant: parameters.get('tenant') ?? 'main' })}`);
  for (const name of (await response.json()).providers ?? []) {
    const button = Object.assign(document.createElement('button'), { type: 'button', textContent: `Continue with ${name}` });
    button.addEventListener('click', () => attempt(() => leaveFor(name)));
    element('others').append(button);
  }
}

// A navigation from another site omits the SameSite=Strict cookie, but this request includes it.
async function resumeSession() {
  const response = await fetch('/session', { cache: 'no-store' });
  if (response.ok && (await response.json()).user) location.replace(destination(parameters.get('next')));
}

try {
  const theme = localStorage.getItem('theme');
  if (theme === 'light' || theme === 'dark') document.documentElement.dataset.theme = theme;
} catch { /* storage may be off */ }

// Over plain HTTP, anyone on the network could modify this page or read the session cookie.
element(isSecureContext ? 'methods' : 'insecure').hidden = false;
element('user').focus();
onSubmit('key-form', () => enter({ access_key: element('access-key').value.trim(), secret_key: element('secret-key').value.trim() }));
onSubmit('password-form', async () => {
  const [user, password, code] = ['user', 'password', 'code'].map((id) => element(id).value);
  await enter(await post(`${API}/password`, { user, password, code }));
});
element('passkey').addEventListener('click', () => attempt(async () => {
  await enter(await post(`${API}/passkey`, await usePasskey((await post(`${API}/challenge`)).challenge)));
}));
listProviders().catch(() => {});

if (/^[0-9a-f]{64}$/.test(fragment)) {
  history.replaceState(null, '', '/signin');
  attempt(() => post('/session', { token: fragment }).then(() => location.replace(destination(parameters.get('next')))));
} else if (parameters.has('again')) {
  say('Sign in again to continue.');
} else if (fragment.startsWith('invite=') && isSecureContext) {
  attempt(() => showInvitation(fragment.slice('invite='.length)));
} else if (parameters.has('state')) {
  attempt(returnFromProvider);
} else if (parameters.has('provider')) {
  attempt(() => leaveFor(parameters.get('provider') ?? ''));
} else if (parameters.has('out')) {
  say('Signed out.');
} else {
  resumeSession().catch(() => {});
}
// Pasting another link into this tab changes only the fragment.
window.addEventListener('hashchange', () => location.reload());
