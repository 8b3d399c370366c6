// Usage: build.mjs WIT_DIRECTORY OUTPUT. Turns probe.wat into a wasi:http component.
import { componentEmbed, componentNew, parse } from '@bytecodealliance/jco-transpile/wasm-tools';
import { readFileSync, writeFileSync } from 'node:fs';

const [witPath, output] = process.argv.slice(2);
const binary = await parse(readFileSync(new URL('probe.wat', import.meta.url), 'utf8'));
writeFileSync(output, await componentNew(await componentEmbed({ binary, witPath, world: 'wasi:http/proxy@0.2.12' }), []));
