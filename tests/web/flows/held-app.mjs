// Installs a held app, opens it as an administrator, and releases it.

import assert from 'node:assert/strict';
import { navigate } from '../browser.mjs';
import { flow, given, inspect, signIn, until } from './flow.mjs';

const { origin, password, url } = given;

await flow('held-app', async (open) => {
  const admin = await open(origin);
  const stranger = await open(origin);
  const link = (name) => admin.locator('main').getByRole('link', { name });
  const status = async () => (await stranger.goto(url)).status();

  await signIn(admin, origin, 'boss', password);
  await navigate(admin, 'Apps');
  await link('Install an app').click();
  await link(/^jellyfin/).click();
  await admin.locator('summary', { hasText: 'Settings' }).click();
  await admin.getByLabel('IMAGE', { exact: true }).fill('films:1');
  await admin.getByRole('button', { name: 'Install', exact: true }).click();
  await admin.getByRole('button', { name: 'Open as administrator' }).waitFor({ timeout: 180000 });
  await inspect(admin, 'apps-held');
  assert.equal(await status(), 403);

  await admin.getByRole('button', { name: 'Open as administrator' }).click();
  const opened = admin.context().waitForEvent('page');
  await admin.getByRole('dialog').getByRole('link', { name: 'Open jellyfin' }).click();
  const app = await opened;
  await app.getByText('Hello').waitFor();
  await app.close();
  await admin.keyboard.press('Escape');

  await admin.getByRole('button', { name: 'Release jellyfin' }).click();
  await admin.getByRole('dialog').getByRole('button', { name: 'Release' }).click();
  await link('Open jellyfin').waitFor();
  await until(async () => await status() === 200, 'the release');
});
