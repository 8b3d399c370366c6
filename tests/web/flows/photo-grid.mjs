// Ana sorts her photos and shares them by link. A guest sees the same grid, and adds a photo.

import assert from 'node:assert/strict';
import { drawPhoto, withExif } from '../jpeg.mjs';
import { flow, given, inspect, signIn, until } from './flow.mjs';

const { origin } = given;
const names = (page) => page.locator('.entry .caption > span').allTextContents();

async function expectOrder(page, order, expected) {
  await page.getByLabel('Sort by').selectOption({ label: order });
  await until(async () => (await names(page)).slice(0, expected.length).join() === expected.join(), order);
}

async function checkTrip(page) {
  await until(async () => await page.locator('.grid img[data-kind=decoded]').count() === 5, 'all thumbnails', 60000);
  await expectOrder(page, 'By date taken, oldest first', ['IMG_10.jpg', 'clip.mp4', 'photo.heic', 'IMG_9.jpg', 'hevc.mov']);
  await expectOrder(page, 'By name', ['clip.mp4', 'hevc.mov', 'IMG_9.jpg', 'IMG_10.jpg', 'photo.heic']);
  // Chromium decodes neither format.
  for (const [name, width] of [['photo.heic', 2048], ['hevc.mov', 640]]) {
    await page.getByTitle(name).click();
    await until(() => page.getByRole('dialog').getByAltText(name).evaluate((image, wanted) => image.naturalWidth === wanted, width), name);
    await page.keyboard.press('Escape');
  }
}

await flow('photo-grid', async (open) => {
  const [ana, guest] = [await open(origin), await open(origin)];
  await signIn(ana, origin, 'ana', given.password);
  await ana.getByRole('heading', { level: 1, name: 'My files' }).waitFor();
  await ana.getByTitle('Many').click();
  await expectOrder(ana, 'By size', ['129.txt', '128.txt']);
  await expectOrder(ana, 'By name', Array.from({ length: 120 }, (_, number) => `${number}.txt`));
  await ana.goto(`${origin}/drive?b=home&p=ana/Trip/`);
  await checkTrip(ana);
  await inspect(ana, 'photo-grid');

  await ana.goto(`${origin}/drive`);
  await ana.getByRole('button', { name: 'Actions for Trip' }).click();
  await ana.getByRole('button', { name: 'Share', exact: true }).click();
  await ana.getByLabel('Let visitors add files').check();
  await ana.getByRole('button', { name: 'Create link' }).click();
  await guest.goto(await ana.locator('#link').textContent());
  await checkTrip(guest);
  const [chooser] = await Promise.all([guest.waitForEvent('filechooser'), guest.getByRole('button', { name: 'Upload files' }).click()]);
  await chooser.setFiles({ name: 'IMG_9.jpg', mimeType: 'image/jpeg', buffer: Buffer.from(withExif(await drawPhoto(guest, { width: 800, height: 600, seed: 3 }))) });
  await guest.getByRole('button', { name: 'Keep both' }).waitFor();
  assert.equal(await guest.getByRole('button', { name: 'Replace' }).count(), 0);
  await guest.getByRole('button', { name: 'Keep both' }).click();
  await guest.getByTitle('IMG_9 (2).jpg').locator('img').waitFor();
  await inspect(guest, 'photo-link');
});
