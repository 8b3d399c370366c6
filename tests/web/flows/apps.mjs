// Installs, opens, updates and removes apps.

import assert from 'node:assert/strict';
import { flow, given, inspect, navigate, signIn, until } from './flow.mjs';
import { openFromLauncher, pasteApp, submitApp } from './pasted-app.mjs';

const { origin, password, compose, url } = given;

await flow('apps', async (open) => {
  const [admin, ana, ben] = [await open(origin), await open(origin), await open(origin)];
  const link = (name) => admin.locator('main').getByRole('link', { name });
  await signIn(admin, origin, 'boss', password);
  await pasteApp(admin, { name: 'hello', compose: `${compose}    env_file: other.env\n`, groups: ['family'] });
  await assert.rejects(submitApp(admin, 'hello'), /cannot read other files/);
  await inspect(admin, 'apps-paste');
  await admin.getByLabel('Compose file').fill(compose);
  assert.equal(await submitApp(admin, 'hello'), url);
  await inspect(admin, 'apps-installed');

  await signIn(ana, origin, 'ana', password);
  await openFromLauncher(ana, 'hello', 'Hello, ana. Welcome.');
  await inspect(ana, 'launcher');
  await signIn(ben, origin, 'ben', password);
  await ben.getByRole('link', { name: 'My apps' }).click();
  await ben.getByText('No apps yet').waitFor();
  await inspect(ben, 'launcher-empty');
  await ben.goto(url);
  await ben.getByText('one of its groups').waitFor();

  await link('Show details').click();
  await link('Edit').click();
  assert.equal(await admin.getByLabel('Compose file').inputValue(), compose);
  assert.ok(await admin.getByLabel('family').isChecked());
  await admin.getByText('Variables').click();
  await admin.getByLabel('Content of .env').fill('NOTE=Updated.');
  await submitApp(admin, 'hello', 'Update');
  await openFromLauncher(ana, 'hello', 'Hello, ana. Updated.');

  await link('Show details').click();
  await link('Edit').click();
  await admin.getByLabel('Compose file').fill(compose.replace('./data', './renamed'));
  await assert.rejects(submitApp(admin, 'hello', 'Update'), /would lose its mount/);
  await admin.getByText('stops using volume hello.dir.data').first().waitFor();
  await admin.getByLabel('Continue without the data').check();
  await inspect(admin, 'apps-unmounted');
  await submitApp(admin, 'hello', 'Update');

  await navigate(admin, 'Apps');
  await link('Install an app').click();
  await link('grafana').waitFor();
  await inspect(admin, 'apps-catalogue');
  await link('grafana').click();
  await admin.locator('summary', { hasText: 'Settings' }).click();
  await admin.getByLabel('IMAGE', { exact: true }).fill('stand-in:1');
  await inspect(admin, 'apps-template');
  await submitApp(admin, 'grafana');
  await admin.getByRole('button', { name: 'Show first password' }).click();
  await admin.getByRole('dialog').getByText(/^[0-9a-f]{32}$/).waitFor();
  await admin.keyboard.press('Escape');

  await navigate(admin, 'Apps');
  await link('hello').click();
  await admin.getByRole('button', { name: 'Update images' }).click();
  await admin.getByRole('dialog').getByText('Up to date').waitFor();
  await admin.keyboard.press('Escape');
  await inspect(admin, 'apps-details');
  await admin.getByRole('button', { name: 'Remove hello' }).click();
  await admin.getByRole('dialog').getByRole('button', { name: 'Remove' }).click();
  await link('grafana').waitFor();
  await until(async () => !await link('hello').count(), 'the removal', 60000);
});
