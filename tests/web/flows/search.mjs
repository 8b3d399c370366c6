// An administrator indexes the homes, and a member searches and asks. The chat model repeats its prompt.

import assert from 'node:assert/strict';
import { flow, given, inspect, signIn } from './flow.mjs';

const { origin } = given;
const NAME = '<img src=x>.txt';
const button = (within, name) => within.getByRole('button', { name, exact: true });

async function administrator(page) {
  await page.goto(given.admin);
  await page.locator('#nav a').first().waitFor();
  await page.goto(`${origin}/search`);
  await button(page, 'Index a bucket').click();
  await page.getByLabel('Bucket', { exact: true }).selectOption('home');
  await button(page.getByRole('dialog'), 'Index').click();
  await button(page, '1 skipped home').click();
  await page.getByRole('dialog').getByText('ana/House/broken.pdf').waitFor();
  await page.keyboard.press('Escape');
  await page.getByRole('cell', { name: 'Current' }).waitFor();
  await inspect(page, 'search-indexes');
  await page.goto(`${origin}/bucket?b=home&q=boiler`);
  await page.getByRole('link', { name: 'heating.txt' }).waitFor();
}

async function member(page) {
  await signIn(page, origin, 'ana', given.password);
  await page.locator('#nav').getByRole('link', { name: 'Search' }).click();
  await page.getByLabel('Search in documents').fill('boiler warranty');
  await button(page, 'Search').click();
  await page.locator('.hits').getByText('<script>alert(1)</script>').waitFor();
  assert.deepEqual(await page.locator('.hits a').allTextContents(), [NAME]);
  await button(page, 'Ask').click();
  await page.locator('.answer').getByText('warranty ends in May').waitFor();
  await inspect(page, 'search-answer');
  await page.getByRole('link', { name: NAME }).click();
  await page.locator('.entry').getByText(NAME).waitFor();
  await page.getByLabel('Search this folder and its subfolders').fill('warranty');
  await page.keyboard.press('Enter');
  await page.locator('.hits').getByText('ends in May').waitFor();
}

await flow('search', async (newWindow) => {
  await administrator(await newWindow(origin));
  await member(await newWindow(origin));
});
