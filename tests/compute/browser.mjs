// Runs the steps of a console test in Chromium, and fails if a page raises an error.
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { chromium } from 'playwright-core';

export async function drive(link, screenshots, steps) {
  const browser = await chromium.launch({
    executablePath: execSync('command -v chromium').toString().trim(),
    args: ['--disable-background-networking', '--no-proxy-server'],
  });
  const page = await browser.newPage();
  const errors = [];
  page.on('pageerror', (error) => errors.push(error));
  page.setDefaultTimeout(90_000);
  const open = (name) => page.getByRole('link', { name, exact: true }).first().click();
  const press = (name) => page.getByRole('button', { name, exact: true }).last().click();
  const see = async (text, picture) => {
    await page.getByText(text).first().waitFor();
    if (screenshots && picture) await page.screenshot({ path: `${screenshots}/${picture}.png`, fullPage: true });
  };

  try {
    await page.goto(link);
    await steps({ page, open, press, see });
    assert.deepEqual(errors, []);
  } catch (error) {
    console.error(`${page.url()} shows:\n${await page.locator('body').innerText()}`);
    throw error;
  } finally {
    await browser.close();
  }
}
