// @ts-check
// Folders, search, and the policy and lifecycle editors, verified through S3.

import { join } from 'node:path';
import { PHONE, open } from './browser.mjs';
import { aws, equal, holds, link, stead, step } from './harness.mjs';
import { look } from './pages.mjs';

/** @param {import('playwright-core').Browser} browser @param {string} origin */
export async function bucketTools(browser, origin) {
  const { context, page, wrong } = await open(browser, origin, { viewport: PHONE });
  const click = (name) => page.getByRole('button', { name, exact: true }).click();
  const rejected = (text) => page.getByRole('dialog').getByRole('alert').getByText(text).waitFor();
  const submit = async (name) => {
    await click(name);
    await page.getByRole('dialog').waitFor({ state: 'detached' });
  };
  const s3 = (command, ...args) => JSON.parse(aws('s3api', command, '--bucket', 'reports', ...args) || '{}');
  stead('bucket', 'create', 'reports');
  await page.goto(link());
  await page.waitForURL(`${origin}/`);

  await step('a new folder is visible over S3; invalid and duplicate names are rejected', async () => {
    await page.goto(`${origin}/bucket?b=reports`);
    await click('New folder');
    await page.getByLabel('Folder name').fill('Q1 #ü');
    await submit('Create folder');
    await page.getByText('This folder is empty').waitFor();
    await page.goto(`${origin}/bucket?b=reports`);
    await click('New folder');
    for (const [name, error] of [['..', 'cannot be'], ['Q1 #ü', 'already exists'], ['a/b', 'slash']]) {
      await page.getByLabel('Folder name').fill(name);
      await click('Create folder');
      await rejected(error);
    }
    equal(s3('list-objects-v2').Contents.map(({ Key }) => Key).join(), 'Q1 #ü/');
  });

  await step('search finds buckets, and objects in subfolders across listing pages', async () => {
    for (const key of ['a.txt', 'b.txt', 'z/deep/Budget.txt']) stead('cp', 'Cargo.toml', `reports/${key}`);
    await page.route(/limit=1000/, (route) => route.continue({ url: route.request().url().replace('limit=1000', 'limit=1') }));
    await page.goto(`${origin}/buckets`);
    await page.getByRole('searchbox').fill('PORT');
    equal(await page.locator('tbody tr').count(), 1, 'matching buckets');
    await page.getByRole('link', { name: 'reports' }).click();
    await page.getByLabel('Search this folder and its subfolders').fill('budg');
    await click('Search');
    await page.getByRole('link', { name: 'z/deep/Budget.txt', exact: true }).waitFor();
    equal(await page.locator('tbody tr').count(), 1, 'matching objects');
    await page.getByRole('searchbox').fill('absent');
    await click('Search');
    await page.getByText('No matching objects').waitFor();
  });

  await step('a bucket policy is applied, validated and removed', async () => {
    const anonymous = async () => (await fetch(`${process.env.STEAD_ENDPOINT}/reports/a.txt`)).status;
    const editor = page.getByRole('textbox');
    await page.getByRole('link', { name: 'Settings' }).click();
    await click('Public read template');
    await submit('Save');
    await click('Edit policy');
    await editor.fill((await editor.inputValue()).replace(':::reports', ':::other'));
    await click('Save');
    await rejected('MalformedPolicy');
    await look(page, 'the policy editor');
    await page.screenshot({ path: join(process.env.SHOTS, 'policy-editor.png') });
    equal(await anonymous(), 200, 'with the policy');
    await editor.fill('');
    await submit('Save');
    equal(await anonymous(), 403, 'without the policy');
  });

  await step('lifecycle edits are validated and preserve the rules of other clients', async () => {
    const advanced = { ID: 'tagged', Status: 'Enabled', Filter: { Tag: { Key: 'a+b', Value: ' c ' } }, Expiration: { Days: 9 } };
    const rules = () => s3('get-bucket-lifecycle-configuration').Rules;
    s3('put-bucket-lifecycle-configuration', '--lifecycle-configuration', JSON.stringify({ Rules: [advanced] }));
    const before = JSON.stringify(rules()[0]);
    for (const error of ['Another client changed', 'InvalidRequest']) {
      if (error === 'InvalidRequest') await page.reload();
      await click('Add rule');
      await page.getByLabel('Rule name').fill('logs');
      await click('Save rule');
      await rejected(error);
    }
    await page.getByLabel('Prefix').fill('<logs>&/');
    await page.getByLabel('Expire objects').fill('30');
    await page.screenshot({ path: join(process.env.SHOTS, 'lifecycle-editor.png') });
    await submit('Save rule');
    await click('Edit rule logs');
    await page.getByLabel('Abort incomplete').fill('7');
    await submit('Save rule');
    await click('Edit XML');
    await submit('Save');
    const [kept, added] = rules();
    equal(JSON.stringify(kept), before, 'the advanced rule');
    equal([added.Filter.Prefix, added.Expiration.Days, added.AbortIncompleteMultipartUpload.DaysAfterInitiation].join(), '<logs>&/,30,7');
    await click('Delete rule tagged');
    await submit('Delete rule');
    equal(rules().map(({ ID }) => ID).join(), 'logs');
    holds(wrong.every((text) => text.includes('status of 400')), wrong.join('\n'));
  });
  await context.close();
}
