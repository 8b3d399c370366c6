// Ana sets up a cluster and invites Ben and Kim, who use their homes, share a folder and open an app. Ana restores a backup.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { backUpNow, restoreFolder } from './backup-steps.mjs';
import { flow, given, inspect, navigate } from './flow.mjs';
import { installBehindSignIn, openFromLauncher } from './pasted-app.mjs';
import { setUp } from './setup-steps.mjs';

const origin = `https://${given.clusterName}:7302`;
const press = (scope, name) => scope.getByRole('button', { name, exact: true }).last().click();
const entry = (page, name) => page.locator('.entry .open').filter({ has: page.getByText(name, { exact: true }) });
const status = (page, path) => page.evaluate(async (url) => (await fetch(url)).status, `/api/v1/${path}`);

async function invite(admin, page, name) {
  await navigate(admin, 'Users');
  await press(admin, 'New user');
  await admin.getByLabel('User name', { exact: true }).fill(name);
  await press(admin, 'Create and invite');
  const link = await admin.getByRole('dialog').getByText(/\/signin#invite=/).textContent();
  await press(admin, 'Close');
  assert.ok(link.startsWith(`${origin}/`), link);
  await page.goto(link);
  await page.getByLabel('Choose a password').fill(given.password);
  await press(page, 'Save and sign in');
  await page.getByRole('heading', { name: 'My files', exact: true }).waitFor();
  return page;
}

async function upload(page, name, content) {
  const [chooser] = await Promise.all([page.waitForEvent('filechooser'), press(page, 'Upload files')]);
  await chooser.setFiles({ name, mimeType: 'text/plain', buffer: Buffer.from(content) });
  await entry(page, name).waitFor();
}

async function fillFolder(page, folder, name, content) {
  await navigate(page, 'My files');
  await press(page, 'New folder');
  await page.getByLabel('Folder name').fill(folder);
  await press(page, 'Create folder');
  await entry(page, folder).click();
  await page.getByRole('heading', { level: 1, name: folder }).waitFor();
  await upload(page, name, content);
}

async function act(page, name, action) {
  await press(page, `Actions for ${name}`);
  await press(page.getByRole('dialog').last(), action);
}

async function preview(page, name, text) {
  await entry(page, name).click();
  await page.getByRole('dialog').getByText(text).waitFor();
  await page.keyboard.press('Escape');
}

async function share(ben, kim, guest) {
  await fillFolder(ben, 'Holiday', 'plan.txt', 'We leave on Monday');
  await navigate(ben, 'My files');
  await act(ben, 'Holiday', 'Share');
  await ben.getByLabel('Person or group').selectOption('kim');
  await press(ben, 'Share folder');
  await ben.getByRole('cell', { name: 'Can view' }).waitFor();
  await ben.getByLabel('Password (optional)').fill('for grandmother');
  await press(ben, 'Create link');
  const link = await ben.locator('#link').textContent();
  await inspect(ben, 'household-share');
  await press(ben, 'Close');

  await navigate(kim, 'My files');
  const shared = kim.getByRole('link', { name: 'Holiday from ben' });
  await shared.waitFor();
  await inspect(kim, 'household-files');
  await shared.click();
  await preview(kim, 'plan.txt', 'We leave on Monday');

  await guest.goto(link);
  await guest.getByLabel('Password').fill('for grandmother');
  await press(guest, 'Open');
  await entry(guest, 'plan.txt').waitFor();
  await inspect(guest, 'household-link');
  await entry(guest, 'plan.txt').click();
  const [download] = await Promise.all([guest.waitForEvent('download'), guest.getByRole('link', { name: 'Download', exact: true }).click()]);
  assert.equal(readFileSync(await download.path(), 'utf8'), 'We leave on Monday');

  await navigate(ben, 'Sharing');
  await ben.getByRole('button', { name: /^Revoke/ }).waitFor();
  await inspect(ben, 'household-sharing');
  await ben.getByRole('button', { name: /^Revoke/ }).click();
  await ben.getByText('No links').waitFor();
  await guest.goto(link);
  await guest.getByRole('heading', { name: 'Not available' }).waitFor();
}

await flow('household', async (open) => {
  const ana = await open(origin);
  await setUp(ana, { ...given, administrator: 'ana', byName: true, services: ['Apps'] });
  assert.deepEqual((await ana.locator('#nav a').allTextContents()).slice(0, 5), ['Home', 'People', 'Disks', 'Backups', 'Apps']);
  const [ben, kim] = [await invite(ana, await open(origin), 'ben'), await invite(ana, await open(origin), 'kim')];
  assert.deepEqual(await ben.locator('#nav a:visible').allTextContents(), ['My files', 'My apps', 'Sharing', 'Account']);

  await fillFolder(ben, 'Letters', 'diary.txt', "Ben's diary");
  await fillFolder(kim, 'Drawings', 'ideas.txt', "Kim's ideas");
  await share(ben, kim, await open(origin));
  for (const [page, path] of [[kim, 'objects/home/ben/Letters/diary.txt'], [kim, 'objects/home?prefix=ben/Letters/'], [ben, 'objects/home/kim/Drawings/ideas.txt']]) {
    assert.equal(await status(page, path), 403, path);
  }

  const url = await installBehindSignIn(ana, { name: 'hello', compose: given.compose });
  await openFromLauncher(kim, 'hello', 'Hello, kim. Welcome.');
  await inspect(kim, 'household-launcher');
  const stranger = await open(origin);
  await stranger.goto(url);
  await stranger.getByLabel('User name').waitFor();

  await backUpNow(ana, 'default');
  await navigate(kim, 'My files');
  await upload(kim, 'later.txt', 'newer than the backup');
  await navigate(ben, 'My files');
  await act(ben, 'Letters', 'Delete');
  await entry(ben, 'Letters').waitFor({ state: 'detached' });
  await restoreFolder(ana, 'default', 'home/ben/Letters/');
  await ben.reload();
  await entry(ben, 'Letters').click();
  await preview(ben, 'diary.txt', "Ben's diary");

  await navigate(ana, 'Overview');
  await ana.locator('main').getByText('hello').first().waitFor();
  await ana.locator('main .skeleton').first().waitFor({ state: 'detached' });
  await ana.locator('main').getByText('kim', { exact: true }).waitFor();
  assert.doesNotMatch(await ana.locator('main').textContent(), /diary|Letters|#\d/);
  await inspect(ana, 'household-overview');
});
