// Checks that an app's pages show its true state, on a node without an ingress.

import assert from 'node:assert/strict';
import { flow, given, signIn } from './flow.mjs';

const { origin, password } = given;

await flow('app-states', async (open) => {
  const page = await open(origin);
  const main = page.locator('main');
  const dialog = page.getByRole('dialog');
  await signIn(page, origin, 'boss', password);

  await page.goto(`${origin}/apps?paste`);
  await page.getByLabel('Name', { exact: true }).fill('brief');
  await page.getByLabel('Compose file').fill('services: {web: {image: "web:1", command: "true"}}');
  await page.getByRole('button', { name: 'Install', exact: true }).click();
  await main.getByRole('heading', { name: 'brief has stopped' }).waitFor({ timeout: 120000 });

  await page.goto(`${origin}/apps?kind=apps&name=shop`);
  assert.match(await main.getByRole('link', { name: 'Open port 8392' }).getAttribute('href'), /:8392\/$/);
  assert.equal(await main.getByRole('link', { name: 'Open shop.test' }).count(), 0);
  await main.getByText('1 (rollback target)').waitFor();
  await page.getByRole('button', { name: 'Roll back shop' }).click();
  await dialog.getByText('Revision 1 (web:1) replaces this one').waitFor();
  await dialog.getByRole('button', { name: 'Roll back' }).click();
  await main.getByText('1 (current)').waitFor();

  await page.route('**/api/v1/apps/shop', (route) => route.abort());
  await main.getByRole('alert').waitFor();
  await main.getByText('State:').waitFor({ state: 'hidden' });
  await page.unroute('**/api/v1/apps/shop');
  await main.getByText('State: running').waitFor();

  const other = await page.context().newPage();
  await other.goto(page.url());
  await other.getByRole('button', { name: 'Remove shop' }).click();
  await other.getByRole('dialog').getByRole('button', { name: 'Remove' }).click();
  await page.bringToFront();
  await main.getByRole('alert').getByText('does not exist').waitFor({ timeout: 60000 });
});
