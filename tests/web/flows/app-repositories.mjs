// Adds an app repository, installs a template that needs privileges, and edits the app without its repository.

import assert from 'node:assert/strict';
import { flow, given, inspect, navigate, signIn } from './flow.mjs';

const INSTALL_TIMEOUT = 180000;
const { origin, password, url } = given;

await flow('app-repositories', async (open) => {
  const page = await open(origin);
  const link = (name) => page.locator('main').getByRole('link', { name });
  const button = (name) => page.getByRole('button', { name, exact: true });
  const submit = async (verb) => {
    await button(verb).click();
    await link('Show details').waitFor({ timeout: INSTALL_TIMEOUT });
  };
  const openCatalogue = async () => {
    await navigate(page, 'Apps');
    await link('Install an app').click();
  };

  await signIn(page, origin, 'boss', password);
  await openCatalogue();
  await button('Add a repository').click();
  await page.getByRole('dialog').getByLabel('URL').fill(url);
  await page.getByRole('dialog').getByLabel('Name').fill('web');
  await button('Add').click();
  await page.getByText('101 of 102').waitFor();
  await button('Show more').click();
  await link('web/filler99').waitFor();

  await page.getByLabel('Search the catalogue').fill('web/ga');
  await page.getByText('Showing 2 of 2').waitFor();
  await page.getByText('<img src=x').waitFor();
  assert.equal(await page.locator('main img').count(), 0);
  assert.equal(await link('web/garbled').count(), 0);
  await inspect(page, 'apps-repository');

  await link('web/gateway').click();
  await page.getByText('NET_ADMIN').waitFor();
  assert.equal(await link('Manual').getAttribute('href'), 'https://notes.test/manual');
  await page.getByLabel('LICENCE').fill('first');
  assert.equal(await page.locator('main form').evaluate((form) => form.checkValidity()), false);
  await page.getByLabel('Allow these privileges').check();
  await inspect(page, 'apps-privileges');
  await submit('Install');
  await button('Generated passwords').click();
  await button('Show app.gateway.SERVICE_PASSWORD_ADMIN').click();
  await page.getByRole('dialog').getByText(/^\w{32}$/).waitFor();
  await page.keyboard.press('Escape');
  await page.keyboard.press('Escape');

  await openCatalogue();
  await button('Remove web').click();
  await page.getByRole('dialog').getByRole('button', { name: 'Remove' }).click();
  await page.getByText('A repository adds more apps').waitFor();

  await navigate(page, 'Apps');
  await link('gateway').click();
  await link('Edit').click();
  await page.getByLabel('TITLE').fill('Edited');
  await submit('Update');
});
