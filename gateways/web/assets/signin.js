// Sign-in with an access key or a one-time link. The secret key only signs a challenge; it is never sent or stored.

const token = location.hash.slice(1);
const [message, form, accessKey, secretKey, insecure] = ['say', 'key-form', 'access-key', 'secret-key', 'insecure'].map((id) => document.getElementById(id));

try {
  const theme = localStorage.getItem('theme');
  if (theme === 'light' || theme === 'dark') document.documentElement.dataset.theme = theme;
} catch { /* storage may be off */ }

async function post(url, body) {
  const response = await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) })
    .catch(() => { throw new Error('the node is not responding'); });
  const result = await response.json().catch(() => ({}));
  if (!response.ok) throw new Error(result.detail ?? `the node returned HTTP ${response.status}`);
  return result;
}

async function keyProof() {
  const encode = (text) => new TextEncoder().encode(text);
  const [id, secret] = [accessKey.value.trim(), secretKey.value.trim()];
  if (!secret) throw new Error('the secret key is empty');
  const key = await crypto.subtle.importKey('raw', encode(secret), { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
  const { challenge } = await post('/session/challenge', {});
  const mac = await crypto.subtle.sign('HMAC', key, encode(`stead-console-sign-in\n${id}\n${challenge}`));
  return { access_key: id, challenge, signature: Array.from(new Uint8Array(mac), (byte) => byte.toString(16).padStart(2, '0')).join('') };
}

async function signIn(credentials) {
  Object.assign(message, { textContent: 'Signing in …', className: '' });
  try {
    await post('/session', await credentials);
    location.replace('/');
  } catch (error) {
    Object.assign(message, { textContent: `Sign-in failed: ${error.message}.`, className: 'bad' });
  }
  secretKey.value = '';
}

// A navigation from another site omits the SameSite=Strict cookie, but this request includes it.
async function resumeSession() {
  const response = await fetch('/session', { cache: 'no-store' });
  if (response.ok && (await response.json()).user) location.replace('/');
}

// Over plain HTTP, anyone on the network could modify this page or read the session cookie.
(isSecureContext ? form : insecure).hidden = false;
accessKey.focus();
form.addEventListener('submit', (event) => {
  event.preventDefault();
  signIn(keyProof());
});

if (/^[0-9a-f]{64}$/.test(token)) {
  history.replaceState(null, '', '/signin');
  signIn({ token });
} else if (new URLSearchParams(location.search).has('out')) {
  message.textContent = 'Signed out.';
} else {
  resumeSession().catch(() => {});
}
// Pasting another link into this tab changes only the fragment.
window.addEventListener('hashchange', () => location.reload());
