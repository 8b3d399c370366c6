// Reads {source, cases: [[type, value]]} on standard input. Prints @ipld/schema's tree, and whether it accepts each value.
import { readFileSync } from 'node:fs';
import { decode } from '@ipld/dag-json';
import { fromDSL } from '@ipld/schema/from-dsl.js';
import { create } from '@ipld/schema/typed.js';

const { source, cases } = JSON.parse(readFileSync(0, 'utf8'));
const tree = fromDSL(source);
const validators = {};
const valid = cases.map(([type, value]) => (validators[type] ??= create(fromDSL(source), type)).toTyped(decode(Buffer.from(JSON.stringify(value)))) !== undefined);
console.log(JSON.stringify({ tree, valid }));
