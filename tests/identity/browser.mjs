// Runs one scenario in Chromium. Arguments: its name, and its parameters as JSON.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import * as oidc from 'openid-client';
import { chromium } from 'playwright-core';

const given = JSON.parse(process.argv[3]);
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium', args: ['--no-sandbox', '--disable-dev-shm-usage'] });
const context = await browser.newContext();
context.setDefaultTimeout(Number(process.env.BROWSER_TIMEOUT ?? 60000));
// The provider's pages link to a web font.
await context.route((url) => !['localhost', '127.0.0.1'].includes(url.hostname), (route) => route.abort());
const page = await context.newPage();
const errors = [];
page.on('pageerror', (error) => errors.push(error.message));

const stead = (...words) => JSON.parse(execFileSync(process.env.STEAD_BIN, ['--data', given.data, '--json', ...words]));
const click = (name) => page.getByRole('button', { name, exact: true }).last().click();
const fill = (label, value) => page.getByLabel(label, { exact: true }).last().fill(value);
const see = (words) => page.getByText(words).first().waitFor();
const shown = (name) => page.locator(`dialog dt:text-is("${name}") + dd .cid`).textContent();

async function signIn(user, password = given.password) {
  await fill('User name', user);
  await fill('Password', password);
  await click('Sign in');
}

// A page's tab is hidden until its group is open.
const openPage = (title) => page.locator(`#tabs a:text-is("${title}")`).dispatchEvent('click');
// An open console page would notice the missing cookie, and its redirect would abort the next navigation.
async function forgetSession() {
  await page.goto('about:blank');
  await context.clearCookies();
}

async function signOut() {
  await page.getByRole('button', { name: /^Sign out / }).first().click();
  await see('Signed out.');
}

async function signInAtProvider(login) {
  await page.locator('[name=login]').fill(login);
  await page.locator('[name=password]').fill('any');
  await click('Sign-in');
  await click('Continue');
}

const scenarios = {
  async account() {
    await page.goto(given.link);
    await openPage('Users');
    await click('New group');
    await fill('Group name', 'family');
    await page.getByLabel('reader', { exact: true }).check();
    await click('Save');
    await page.getByRole('cell', { name: 'family', exact: true }).waitFor();
    await click('New user');
    await fill('User name', 'ana');
    await fill('Full name', '<img src=x onerror=alert(1)>');
    await page.getByLabel('family', { exact: true }).check();
    await click('Create and invite');
    const invitation = await shown('Link');
    await click('Close');
    await see('<img src=x');
    await fill('User or key', 'ana');
    await fill('Action', 'databases:Read');
    await click('Check');
    await see('through group family');
    await signOut();

    await page.goto(invitation);
    await fill('Choose a password', given.password);
    await click('Save and sign in');
    await openPage('Account');
    await click('New key');
    await fill('Description', 'laptop');
    await click('Create key');
    const key = await shown('Access key');
    await click('Close');
    await click('Revoke key laptop');
    await click('Revoke');
    await see('Programs use an access key');
    assert.ok(stead('key', 'list').keys.find((own) => own.access_key === key).revoked);
    assert.equal(await page.locator('#tabs a[data-page=identity]').getAttribute('data-group'), '');

    await click('Add an authenticator app');
    const secret = await page.locator('dialog .cid').textContent();
    await fill('Code from the app', execFileSync('oathtool', ['--totp', '--base32', secret]).toString().trim());
    await click('Confirm');
    const [recovery] = (await shown('Codes')).split(' ');
    await click('Close');

    const devtools = await context.newCDPSession(page);
    await devtools.send('WebAuthn.enable');
    const options = { protocol: 'ctap2', transport: 'internal', hasResidentKey: true, hasUserVerification: true, isUserVerified: true };
    await devtools.send('WebAuthn.addVirtualAuthenticator', { options });
    await click('Add a passkey');
    await fill('Device name', 'phone');
    await click('Continue');
    await page.getByRole('cell', { name: 'phone', exact: true }).waitFor();
    await signOut();

    const sent = page.waitForRequest('**/signin/passkey');
    await click('Use a passkey');
    await see('Signed in as');
    const replay = await context.request.post((await sent).url(), { data: (await sent).postDataJSON() });
    assert.match((await replay.json()).detail, /has been used/);
    await openPage('Account');
    await click('Revoke passkey phone');
    await click('Revoke');
    await see('A passkey signs you in');
    await signOut();
    await click('Use a passkey');
    await see('not registered');
    await signIn('ana');
    await fill('Code or recovery code', recovery);
    await click('Sign in');
    await see('Signed in as');
  },

  async administration() {
    await page.goto(given.link);
    const open = (name) => page.getByRole('link', { name, exact: true }).click();
    await openPage('Tenants');
    await click('New tenant');
    await fill('Tenant name', 'acme');
    await fill('Size in GiB', '2');
    await click('Save');
    await see('of 2.0 GiB');
    await open('Secrets of acme');
    await click('New secret');
    await fill('Name', 'token');
    await fill('Value', 'hidden');
    await click('Save');
    await page.getByRole('cell', { name: 'token', exact: true }).waitFor();
    assert.equal(stead('secret', 'get', 'token', '--tenant', 'acme').value, 'hidden');
    await openPage('Single sign-on');
    await click('Add LDAP server');
    for (const entry of Object.entries({ Name: 'office', 'Server URL': 'ldaps://localhost:1', Base: 'dc=x', 'Mappings, one GROUP=ROLE per line': 'cn=a,dc=x = reader' })) await fill(...entry);
    await click('Save');
    await see('cn=a,dc=x=reader');
    await openPage('App sign-in');
    await click('New application');
    await fill('Name', 'wiki');
    await fill('Redirect URIs', 'https://wiki.example.org/callback');
    await click('Save');
    assert.equal((await shown('Client secret')).length, 43);
    await click('Close');
    await openPage('Audit');
    await fill('Words', 'secret.set acme');
    await click('Search');
    await page.waitForFunction(() => document.querySelectorAll('tbody tr').length === 1);

    await signOut();
    stead('user', 'create', 'eve', '--tenant', 'acme', '--role', 'admin');
    await page.goto(stead('user', 'invite', 'eve', '--tenant', 'acme').url);
    await fill('Choose a password', given.password);
    await click('Save and sign in');
    await see('in acme');
    for (const link of await page.locator('#tabs a:not([data-group=""])').all()) {
      await link.dispatchEvent('click');
      await page.waitForFunction((title) => document.title.startsWith(title) && document.querySelector('main h1') && !document.querySelector('main .skeleton'), await link.textContent());
      assert.deepEqual(await page.locator('main [role=alert]').allTextContents(), [], page.url());
    }
  },

  async external() {
    await page.goto(`${given.console}/buckets?view=all`);
    await click('Continue with authentik');
    await signInAtProvider('kim+staff');
    await see('Signed in as');
    assert.equal(page.url(), `${given.console}/buckets?view=all`);

    await forgetSession();
    await page.goto(`${given.console}/signin?provider=authentik&next=//example.org`);
    await signInAtProvider('guest+strangers');
    await see('received [strangers]');

    await forgetSession();
    const login = spawn(process.env.STEAD_BIN, ['login', '--server', given.api, '--provider', 'authentik'], { stdio: ['ignore', 'ignore', 'pipe'] });
    const [exited, [line]] = [once(login, 'exit'), await once(createInterface(login.stderr), 'line')];
    try {
      await page.goto(line.replace('Open ', ''));
      await click('Continue');
      await signInAtProvider('lou+staff');
      assert.deepEqual(await exited, [0, null]);
    } finally {
      login.kill();
    }
  },

  async client() {
    const notices = [];
    const server = createServer(async (request, response) => {
      if (request.url === '/notice') notices.push(new URLSearchParams(await text(request)).get('logout_token'));
      response.end('application');
    }).listen(given.port, '127.0.0.1').unref();
    await once(server, 'listening');
    const app = `http://127.0.0.1:${given.port}`;
    const insecure = { execute: [oidc.allowInsecureRequests, oidc.enableNonRepudiationChecks] };
    const config = await oidc.discovery(new URL(`${given.console}/oidc`), 'wiki', undefined, oidc.ClientSecretBasic(given.secret), insecure);
    const elsewhere = new oidc.Configuration({ ...config.serverMetadata(), token_endpoint: `${given.other}/oidc/token` }, 'wiki', given.secret);
    oidc.allowInsecureRequests(elsewhere);

    async function authorize(more = {}, login = undefined) {
      const checks = { pkceCodeVerifier: oidc.randomPKCECodeVerifier(), expectedState: oidc.randomState(), expectedNonce: oidc.randomNonce() };
      await page.goto(oidc.buildAuthorizationUrl(config, {
        redirect_uri: `${app}/callback`, scope: 'openid profile email', state: checks.expectedState, nonce: checks.expectedNonce,
        code_challenge: await oidc.calculatePKCECodeChallenge(checks.pkceCodeVerifier), code_challenge_method: 'S256', ...more,
      }).href, { waitUntil: 'commit' });
      if (login) await signIn(login);
      await page.waitForURL(`${app}/callback?*`);
      return [new URL(page.url()), checks];
    }
    const refused = (promise, pattern) => assert.rejects(promise, (error) => pattern.test(error.error_description ?? error.code));

    const [reply, checks] = await authorize({}, 'ana');
    await refused(oidc.authorizationCodeGrant(config, reply, { ...checks, pkceCodeVerifier: oidc.randomPKCECodeVerifier() }), /verifier/);
    const first = await oidc.authorizationCodeGrant(config, reply, checks);
    const { sub, groups, email } = first.claims();
    assert.deepEqual([groups, email], [['family'], 'ana@example.org']);
    const info = await oidc.fetchUserInfo(config, first.access_token, sub);
    assert.deepEqual([info.preferred_username, info.nickname, info.given_name, info.family_name, info.role], ['ana', 'ana', 'Ana Maria', 'Lee', 'user']);
    await refused(oidc.authorizationCodeGrant(elsewhere, reply, checks), /already been used/);
    await refused(oidc.refreshTokenGrant(config, first.refresh_token), /revoked/);

    const second = await oidc.authorizationCodeGrant(elsewhere, ...await authorize());
    const { logs } = stead('status');
    const refreshed = await oidc.refreshTokenGrant(config, second.refresh_token);
    assert.deepEqual(stead('status').logs, logs, 'a refresh appends no event');
    await refused(oidc.refreshTokenGrant(elsewhere, second.refresh_token), /already been used/);
    await refused(oidc.refreshTokenGrant(config, refreshed.refresh_token), /revoked/);

    const third = await oidc.authorizationCodeGrant(config, ...await authorize({ prompt: 'login' }, 'ana'));
    const logout = (uri) => oidc.buildEndSessionUrl(config, { id_token_hint: third.id_token, post_logout_redirect_uri: uri }).href;
    assert.equal((await page.goto(logout(`${app}/other`))).status(), 400);
    await page.goto(logout(`${app}/bye`));
    assert.equal(page.url(), `${app}/bye`);
    await assert.rejects(oidc.fetchUserInfo(config, third.access_token, sub), { status: 401 });
    for (let waited = 0; !notices.length && waited < 600; waited++) await page.waitForTimeout(100);
    assert.deepEqual(notices.map((token) => JSON.parse(Buffer.from(token.split('.')[1], 'base64url')).sid), [third.claims().sid]);

    await page.goto(oidc.buildAuthorizationUrl(config, { redirect_uri: `${app}/callback`, scope: 'openid' }).href);
    await signIn('ben');
    await see('one of its groups');
  },

  async proxy() {
    await page.goto(`${given.app}/private/page?a=1&b=2`);
    await signIn('ana');
    await see('protected page');
    assert.equal(page.url(), `${given.app}/private/page?a=1&b=2`);
    await context.setExtraHTTPHeaders({ 'remote-user': 'root' });
    assert.equal((await page.reload()).headers()['x-user'], 'ana');
    await page.goto(given.logout);
    if (given.logout.endsWith('/oidc/logout')) await click('Sign out everywhere');
    await see('Signed out.');
    await page.goto(`${given.app}/private/page`);
    await page.getByLabel('User name').waitFor();
  },
};

try {
  await scenarios[process.argv[2]]();
  assert.deepEqual(errors, []);
} catch (error) {
  console.error(page.url(), await page.locator('body').innerText(), errors);
  throw error;
} finally {
  await browser.close();
}
