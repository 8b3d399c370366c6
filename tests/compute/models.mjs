// Usage: models.mjs SIGN_IN_LINK EMBEDDING_MODEL [SCREENSHOTS]. Uses the page of language models.
import assert from 'node:assert/strict';
import { drive } from './browser.mjs';

const [link, model, screenshots] = process.argv.slice(2);

await drive(link, screenshots, async ({ page, open, press, see }) => {
  await open('Apps');
  await open('Models');
  await press('Upload a model');
  await page.getByLabel('Name').fill('uploaded');
  await page.getByLabel('GGUF file').setInputFiles({ name: 'page.gguf', mimeType: 'text/html', buffer: Buffer.from('<html>') });
  await press('Upload');
  await see('is an HTML page');
  await page.getByLabel('GGUF file').setInputFiles(model);
  await press('Upload');
  await press('Try uploaded');
  await page.getByLabel('Text').fill('A cat');
  await press('Send');
  await see('384 dimensions');
  await page.keyboard.press('Escape');

  await press('Add an external model');
  await page.getByLabel('Name').fill('outside');
  await page.getByLabel('Base URL').fill('http://127.0.0.1:9/<b>v1');
  await page.getByLabel('Model on that server').fill('large');
  await press('Add');
  await see('/<b>v1', 'models');
  assert.equal(await page.getByText('By role').count(), 1);

  await press('Delete uploaded');
  await press('Delete');
  await page.getByRole('button', { name: 'Try uploaded' }).waitFor({ state: 'detached' });
});
