// Usage: media.mjs CONSOLE_URL USER PASSWORD [SCREENSHOTS]. Uses the speaker and the blue display that are named wall.
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { once } from 'node:events';
import { chromium } from 'playwright-core';

const [url, user, password, screenshots] = process.argv.slice(2);
const executablePath = execSync('command -v chromium').toString().trim();
const browser = await chromium.launch({ executablePath, args: ['--disable-background-networking', '--no-proxy-server'] });
try {
  const [page, errors] = [await browser.newPage(), []];
  page.on('pageerror', (error) => errors.push(error));
  page.setDefaultTimeout(90_000);
  await page.goto(`${url}/signin`);
  await page.getByLabel('User name').fill(user);
  await page.getByLabel('Password', { exact: true }).fill(password);
  await page.keyboard.press('Enter');
  for (const mode of ['View', 'Control']) {
    await page.getByRole('link', { name: 'Speakers and displays' }).first().click();
    await page.getByRole('link', { name: `${mode} wall` }).click();
    await page.getByRole('button', { name: 'Show screen' }).click();
    await page.waitForFunction(() =>
      document.querySelector('[aria-label=Screen] canvas')?.getContext('2d').getImageData(20, 20, 1, 1).data[2] > 240);
    const sent = mode === 'Control' && page.waitForResponse((response) => {
      const input = Buffer.from(response.request().postDataJSON()?.input ?? '', 'base64');
      return input.includes(Buffer.from([4, 1, 0, 0, 0, 0, 0, 'c'.codePointAt(0)]));
    });
    await page.keyboard.press(mode[0].toLowerCase());
    await sent;
    // Leaving the page ends the session, so the test must first confirm that the key has arrived.
    if (sent) await once(process.stdin.resume(), 'end');
    if (screenshots) await page.screenshot({ path: `${screenshots}/display.png` });
  }
  await page.getByRole('link', { name: 'Speakers and displays' }).first().click();
  await page.getByLabel('Volume of wall').fill('30');
  await page.getByText('Set the volume of wall to 30%').first().waitFor();
  if (screenshots) await page.screenshot({ path: `${screenshots}/media.png` });
  assert.deepEqual(errors, []);
} finally {
  await browser.close();
}
