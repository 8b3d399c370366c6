// @ts-check
// Sign-in with an access key, on a separate node that serves HTTPS and HTTP/2.

import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { open } from './browser.mjs';
import { equal, holds, steadJson, step } from './harness.mjs';

/** @param {import('playwright-core').Browser} browser */
export async function keySignIn(browser) {
  const data = join(process.env.WORK, 'https');
  const node = spawn(process.env.STEAD_BIN, ['up', '--data', data, '--listen', '127.0.0.1:0', '--tls', 'auto', '--json'], { stdio: ['ignore', 'pipe', 'ignore'] });
  try {
    await createInterface({ input: node.stdout })[Symbol.asyncIterator]().next();
    await run(browser, (...args) => steadJson(...args, '--data', data));
  } finally {
    node.kill('SIGKILL');
  }
}

/** @param {import('playwright-core').Browser} browser @param {typeof steadJson} stead */
async function run(browser, stead) {
  const { origin } = new URL(stead('console').url);
  const { context, page, wrong } = await open(browser, origin, { ignoreHTTPSErrors: true });
  const requests = [];
  context.on('request', (request) => requests.push(request));
  for (const bucket of ['shared', 'private']) stead('bucket', 'create', bucket);
  const [root, reader] = [stead('key', 'create', 'root'), stead('key', 'create', 'reader', '--read-only', '--bucket', 'shared')];
  const signIn = async (key) => {
    await context.clearCookies();
    await page.goto(`${origin}/signin`);
    await page.getByText('Use an access key').click();
    await page.getByLabel('Access key').fill(key.access_key);
    await page.getByLabel('Secret key').fill(key.secret_key);
    await page.keyboard.press('Enter');
  };
  const status = (url, method = 'GET', body = undefined) => page.evaluate(async ([target, init]) => {
    const { csrf } = await (await fetch('/session')).json();
    return (await fetch(target, { ...init, headers: { 'x-stead-csrf': csrf, 'content-type': 'application/json' } })).status;
  }, [url, { method, body }]);

  await step('a key signs in without sending or storing its secret', async () => {
    await signIn(root);
    await page.getByText('Space by bucket').waitFor();
    const stored = await context.storageState();
    holds(stored.cookies[0].secure && stored.cookies[0].httpOnly, 'cookie flags');
    const sent = requests.map((request) => [decodeURIComponent(request.url()), request.headers(), request.postData()]);
    holds(!JSON.stringify([sent, stored]).includes(root.secret_key), 'the secret was exposed');
    const proof = requests.find((request) => request.postData()?.includes('signature')).postData();
    equal(await status('/session', 'POST', proof), 403, 'a reused challenge');
  });

  await step('uploads, live updates and TLS-only policies work over HTTP/2', async () => {
    await page.goto(`${origin}/bucket?b=shared`);
    equal(await page.evaluate(() => performance.getEntriesByType('navigation')[0].nextHopProtocol), 'h2');
    await page.getByText('This bucket is empty').waitFor();
    stead('cp', 'Cargo.toml', 'shared/live.txt');
    await page.getByRole('link', { name: 'live.txt', exact: true }).waitFor();
    await page.locator('input[type=file]').setInputFiles({ name: 'up.bin', mimeType: 'application/octet-stream', buffer: Buffer.alloc(3 << 20, 'x') });
    await page.locator('tr', { hasText: 'up.bin' }).getByText('3.0 MiB').waitFor();
    const deny = { Effect: 'Deny', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::private', Condition: { Bool: { 'aws:SecureTransport': 'false' } } };
    equal(await status('/api/v1/buckets/private/policy', 'PUT', JSON.stringify({ Version: '2012-10-17', Statement: [deny] })), 204);
    equal(await status('/api/v1/buckets/private/lifecycle'), 200);
  });

  await step('a session has only the permissions of its key', async () => {
    await page.goto('about:blank');
    wrong.length = 0;
    await signIn(reader);
    await page.getByRole('link', { name: 'shared' }).click();
    await page.getByRole('link', { name: 'live.txt', exact: true }).waitFor();
    equal(await page.getByRole('button', { name: /Upload|New folder/ }).or(page.getByRole('link', { name: /Keys|Cluster/ })).count(), 0, 'unusable controls');
    holds(!wrong.length, wrong.join('\n'));
    for (const request of ['GET objects/private', 'GET buckets/private/policy', 'GET cluster/usage', 'PUT objects/shared/x', 'DELETE buckets/shared/policy', 'DELETE buckets/shared/lifecycle']) {
      const [method, path] = request.split(' ');
      equal(await status(`/api/v1/${path}`, method), 403, request);
    }
  });

  await step('revocation ends the session; revoked, unknown and wrong keys get the same error', async () => {
    stead('key', 'revoke', reader.access_key);
    await page.waitForURL(`${origin}/signin`);
    for (const key of [reader, { ...root, access_key: 'UNKNOWN' }, { ...root, secret_key: reader.secret_key }]) {
      await signIn(key);
      await page.getByText('the access key or secret key is incorrect').waitFor();
      equal((await context.cookies()).length, 0, 'cookies');
    }
  });

  await step('the form is hidden outside a secure context', async () => {
    // Loopback always counts as secure, so this simulates plain HTTP on a network.
    await page.addInitScript(() => Object.defineProperty(globalThis, 'isSecureContext', { value: false }));
    await page.reload();
    await page.getByText('requires HTTPS or localhost').waitFor();
    holds(await page.getByLabel('Secret key').isHidden(), 'the secret field is visible');
  });
  await context.close();
}
