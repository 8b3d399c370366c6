// The administrator's pages. tests/cluster/operations/test_admin_pages.py names one scenario, and checks its effects.

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { stead, steadJson } from '../harness.mjs';
import { addTarget, backUpNow, restoreFolder } from './backup-steps.mjs';
import { flow, given, inspect, navigate, signIn, until } from './flow.mjs';

const run = (...words) => stead('--data', given.data, ...words);
const json = (...words) => steadJson('--data', given.data, ...words);
const setting = (name) => json('config', 'show').settings.find((one) => one.name === name).value;
const press = (scope, name) => scope.getByRole('button', { name, exact: true }).click();
const row = (page, text) => page.getByRole('row').filter({ hasText: text });

function write(path, text) {
  writeFileSync(`${process.env.WORK}/upload`, text);
  run('cp', `${process.env.WORK}/upload`, path);
}

// Fills the open dialog's fields in order, and presses its button.
async function fill(page, fields, button) {
  const dialog = page.getByRole('dialog');
  for (const [label, value] of Object.entries(fields)) {
    const input = dialog.getByLabel(label, { exact: true });
    if (value === true) await input.check();
    else if (await input.evaluate((element) => element.tagName === 'SELECT')) await input.selectOption(value);
    else await input.fill(value);
  }
  await press(dialog, button);
}

async function submit(page, opener, fields, button) {
  if (opener) await press(page, opener);
  await fill(page, fields, button);
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

async function backups(page) {
  await navigate(page, 'Backups');
  await press(page, 'Add target');
  await fill(page, { Name: 'nas', Directory: `${given.directory}/absent` }, 'Add');
  await page.getByRole('dialog').getByRole('alert').getByText(/absent/).waitFor();
  await inspect(page, 'backup-add');
  await press(page, 'Cancel');
  writeFileSync(given.kit, await addTarget(page, 'nas', 'dir', { Directory: given.directory }));
  await backUpNow(page, 'nas');
  await inspect(page, 'backups');

  for (const key of ['ann/photos/cat.jpg', 'anna/gone.txt']) run('rm', `home/${key}`);
  for (const key of ['ann/notes.txt', 'ann/new.txt', 'ben/notes.txt', 'ben/notes.txt.old']) write(`home/${key}`, 'later');
  assert.deepEqual(await restoreFolder(page, 'nas', 'home/ann/', { beforeConfirm: () => inspect(page, 'backup-restore-folder') }),
    { plan: '1 missing, 1 changed, 1 unchanged.', result: 'Restored 1 item. Kept the current version of 1 changed file.' });
  assert.equal((await restoreFolder(page, 'nas', 'home/ben/notes.txt', { replace: true })).result, 'Restored 1 item.');
  await inspect(page, 'backup-files');

  await page.getByRole('link', { name: 'Contents' }).click();
  await press(page, 'Restore bucket/home');
  await fill(page, { 'Restore as': 'home' }, 'Restore');
  await page.getByRole('dialog').getByRole('alert').getByText(/home/).waitFor();
  await fill(page, { 'Restore as': 'home-old' }, 'Restore');
  await page.getByText('Restored bucket/home-old.').waitFor();
  await press(page, 'Close');
  await inspect(page, 'backup-contents');

  await navigate(page, 'Backups');
  await press(page, 'Edit nas');
  await fill(page, { Schedule: 'daily', 'Time of day': '02:30', 'Time zone': 'Europe/Berlin', 'Keep monthly': '6' }, 'Save');
  await page.getByText('backup-target/nas: its snapshots beyond 30, 6 monthly').waitFor();
  await press(page, 'Shorten');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  await page.getByText('Daily at 02:30 (Europe/Berlin)').waitFor();
}

async function kits(page) {
  const old = await addTarget(page, 'nas', 'dir', { Directory: given.directory });
  writeFileSync(given.old, old);
  await backUpNow(page, 'nas');
  await press(page, 'Replace kits');
  await fill(page, {}, 'Replace');
  const [download] = await Promise.all([page.waitForEvent('download'), press(page, 'Download kit')]);
  await download.saveAs(given.new);
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  await backUpNow(page, 'nas');
  await page.getByText('Only the old kit reads the backups up to number 1.').waitFor();
  await press(page, 'Revoke old kit of nas');
  await fill(page, { 'New recovery kit': old }, 'Test and delete');
  await page.getByRole('dialog').getByRole('alert').getByText(/different kit/).waitFor();
  await inspect(page, 'backup-revoke');
  await fill(page, { 'New recovery kit': readFileSync(given.new, 'utf8') }, 'Test and delete');
  await page.getByText('Deleted 1 old backup.').waitFor();
  await press(page, 'Close');
  await navigate(page, 'Health');
  await page.getByText('Encryption swap').waitFor();
}

async function targets(page) {
  await addTarget(page, 'cloud', 's3', given.s3);
  await addTarget(page, 'dav', 'webdav', given.webdav);
  await addTarget(page, 'anna', 'friend', { Invitation: given.invitation });
  for (const name of ['cloud', 'dav', 'anna']) await backUpNow(page, name);
  await submit(page, 'Remove dav', {}, 'Remove');
  await press(page, 'Invite a friend');
  await fill(page, { Name: 'carl', 'Space in GiB': '2' }, 'Invite');
  await press(page.getByRole('dialog', { name: 'Invitation for carl' }), 'Close');
  assert.equal(json('friend', 'list').friends[0].offer.quota_bytes, 2 ** 31);
  await submit(page, 'Remove friend carl', {}, 'Remove');
}

async function snapshots(page) {
  await navigate(page, 'Snapshots');
  await submit(page, 'Create snapshot', { Bucket: 'box', Name: 'monday' }, 'Create');
  run('rm', 'box/deleted');
  for (const key of ['added', 'modified']) write(`box/${key}`, 'later');
  await press(page, 'Compare snapshot monday of box');
  await page.getByText('Added: 1. Deleted: 1. Modified: 1.').waitFor();
  await press(page, 'Close');
  await submit(page, 'Clone snapshot monday of box', { 'New bucket': 'copy' }, 'Clone');
  await press(page, 'Roll back snapshot monday of box');
  await row(page.getByRole('dialog'), 'added').getByText('Will be deleted').waitFor();
  await inspect(page, 'snapshot-rollback');
  await submit(page, null, {}, 'Roll back');
  await submit(page, 'Delete snapshot monday of box', {}, 'Delete');
  await submit(page, 'Add schedule', { Bucket: 'copy', Every: '6', Unit: '3600', 'Keep newest': '4' }, 'Save');
  await row(page, 'Every 6 hours').waitFor();
  await inspect(page, 'snapshots');
}

async function shares(page, open) {
  await navigate(page, 'Network shares');
  for (const label of ['SMB', 'NFS']) await submit(page, `Enable ${label}`, {}, 'Enable');
  await submit(page, 'New share', { Bucket: 'box', 'Share name': 'family' }, 'Share');
  await page.getByText(/^smb:\/\/127\.0\.0\.1:\d+\/family$/).waitFor();
  await submit(page, 'New export', { Bucket: 'box', 'Allowed networks': '127.0.0.1, 192.0.2.0/24', 'Read-only': true }, 'Export');
  await submit(page, 'Remove export of box to 192.0.2.0/24', {}, 'Remove');
  await submit(page, 'Set quota', { Bucket: 'box', 'Size limit in GiB': '1.5' }, 'Save');
  await inspect(page, 'shares');
  await submit(page, 'New share', { Bucket: 'other' }, 'Share');
  await submit(page, 'Remove share other', {}, 'Remove');

  const own = await open(given.origin);
  await signIn(own, given.origin, 'ann', given.password);
  await navigate(own, 'Account');
  await submit(own, 'Set SMB password', { 'SMB password': given.smbPassword }, 'Save');
  await inspect(own, 'account-smb');
}

async function alerts(page) {
  await navigate(page, 'Alerts');
  for (const name of ['chat', 'spare']) await submit(page, 'Add receiver', { Name: name, Type: 'webhook', URL: `${given.hook}/${name}` }, 'Add');
  await submit(page, 'Remove spare', {}, 'Remove');
  await press(page, 'Test chat');
  await page.locator('.toast').getByText('Test message delivered to chat').waitFor();
  await submit(page, 'Edit alerts.delay_seconds', { Value: '1' }, 'Save');
  await submit(page, 'Edit alerts.min_free_percent', { Value: '100' }, 'Save');
  await until(() => json('alert', 'list').alerts.some((alert) => alert.check === 'capacity'), 'the capacity alert', 90000);
  await page.reload();
  await row(page, 'capacity').first().waitFor();
  await inspect(page, 'alerts');
  await submit(page, 'Ignore capacity', {}, 'Ignore');
}

async function disks(page) {
  await navigate(page, 'Disks');
  await page.getByText('This node has no parity').waitFor();
  await row(page, 'Data directory').getByText('Needs another node or a backup').waitFor();
  await row(page, 'fake-disk').getByText('Failing', { exact: true }).waitFor();

  // The test has one physical disk, so a mock response describes a pool during a rebuild.
  const pool = json('disk', 'status');
  pool.disks.push({ ...pool.disks[0], path: '/mnt/stead/a', role: 'pool', state: 'offline', problem: 'not mounted', can_lose: true });
  await page.route('**/api/v1/disks', (route) => route.fulfill({ json: { ...pool, parity: 2, survives: 1, rebuild_percent: 40 } }));
  await page.getByText('survives the failure of any 1 disk').waitFor();
  assert.match(await row(page, '/mnt/stead/a').textContent(), /Offline.*Not mounted.*Safe/);
  assert.equal(await page.getByLabel('Rebuild progress').getAttribute('value'), '40');
  await inspect(page, 'disks');
}

async function services(page) {
  await navigate(page, 'Services');
  await submit(page, 'Enable webdav', {}, 'Enable');
  await row(page, /^webdav/).getByText(json('module', 'list').items.find((one) => one.name === 'webdav').endpoint).waitFor();
  await submit(page, 'Disable webdav', {}, 'Disable');
  await row(page, /^webdav/).getByText('Off', { exact: true }).waitFor();
  // The test holds this module's port.
  run('config', 'set', 'modules.enable', '["redis"]');
  await until(async () => JSON.stringify(await page.evaluate(async () => (await fetch('/api/v1/doctor')).json())).includes('module redis'), 'the failure', 60000);
  await page.reload();
  await row(page, /^redis/).getByText('is enabled but not running').waitFor();
  await inspect(page, 'services');
}

async function settings(page) {
  await navigate(page, 'Settings');
  await submit(page, 'Edit gc.retention_days', { Value: '7' }, 'Save');
  assert.equal(setting('gc.retention_days'), 7);
  const { revision } = json('config', 'show');
  assert.ok(!(await page.content()).includes(given.secret));

  run('config', 'set', 'trash.keep_days', '3');
  await press(page, 'Edit trash.keep_days');
  await fill(page, { Value: '9' }, 'Save');
  await page.getByText('Someone else has changed the settings').waitFor();
  assert.equal(setting('trash.keep_days'), 3);
  await press(page, 'Cancel');
  await submit(page, 'Reset gc.retention_days', {}, 'Reset');
  assert.equal(setting('gc.retention_days'), 30);

  await page.getByText('All settings').first().click();
  assert.deepEqual(await row(page, /^web\.listen/).locator('td').last().allTextContents(), ['Read-only']);
  await page.getByRole('searchbox', { name: 'Search' }).fill('web.allow');
  await press(page, 'Edit web.allow');
  await fill(page, { 'Values, one on each line': 'nonsense' }, 'Save');
  assert.equal(await page.getByRole('dialog').getByRole('alert').textContent(), '', 'the warning must be confirmed first');
  await fill(page, { 'I understand the risk': true }, 'Save');
  await page.getByRole('dialog').getByRole('alert').getByText(/web\.allow/).waitFor();
  await inspect(page, 'settings-lockout');
  await submit(page, null, { 'Values, one on each line': '127.0.0.0/8' }, 'Save');
  assert.deepEqual(setting('web.allow'), ['127.0.0.0/8']);

  await page.getByText('History', { exact: true }).click();
  await press(page, `Roll back to revision ${revision}`);
  await row(page.getByRole('dialog'), 'trash.keep_days').waitFor();
  await submit(page, null, { 'I understand the risk': true }, 'Roll back');
  await page.getByRole('searchbox', { name: 'Search' }).fill('tls.');
  await press(page.locator('details'), 'Edit tls.mode');
  await submit(page, null, { Value: 'off', 'I understand the risk': true }, 'Save');
  await page.getByText('These changes apply after a restart: tls.mode.').waitFor();
  await inspect(page, 'settings');

  // The restart is simulated: after the request, the node reports another start time.
  await page.route('**/api/v1/node/restart', async (route) => {
    await page.route('**/api/v1/overview', (poll) => poll.fulfill({ json: { node: { started: 'later' } } }));
    await route.fulfill({ status: 202 });
  });
  await press(page, 'Restart node');
  await Promise.all([page.waitForEvent('load'), fill(page, { 'I understand the risk': true }, 'Restart')]);
}

async function overview(page) {
  const card = (title) => page.locator('.card').filter({ has: page.getByRole('heading', { name: title, exact: true }) });
  await row(card('Hosts'), /\d+ % of \d+ cores?.*iB of .*iB/).waitFor();
  await row(card('Hosts'), 'Unknown').waitFor();
  await row(card('Backups'), 'nas').getByText(/ago$|^now$/).waitFor();
  await card('Space by kind').getByText(/^Files and objects3\.0 MiB$/).waitFor();
  await card('Hosts').scrollIntoViewIfNeeded();
  await inspect(page, 'overview');

  // The set-up module is simulated, so that the banner can be seen in both states.
  await page.evaluate(() => document.getElementById('tabs').appendChild(document.createElement('a')).setAttribute('data-page', 'setup'));
  for (const complete of [false, true]) {
    await page.route('**/api/v1/setup', (route) => route.fulfill({ json: { complete } }));
    await Promise.all([page.waitForResponse('**/api/v1/setup'), page.locator('.brand').click()]);
    await row(card('Hosts'), 'Unknown').waitFor();
    assert.equal(await page.getByRole('link', { name: 'Continue the setup' }).count(), complete ? 0 : 1);
  }
}

async function apps(page) {
  const app = row(page, 'wiki').filter({ hasText: 'Running' });
  assert.equal(await app.getByRole('link', { name: /^wiki\.localhost/ }).getAttribute('href'), given.url);
  await inspect(page, 'overview-apps');
}

await flow(`admin-${given.scenario}`, async (open) => {
  const page = await open(given.origin);
  await signIn(page, given.origin, 'boss', given.password);
  await { backups, kits, targets, snapshots, shares, alerts, disks, services, settings, overview, apps }[given.scenario](page, open);
});
