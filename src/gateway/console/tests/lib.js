// The modules that need no browser.

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { diff } from "../src/lib/diff.js";
import { bytes, duration, visible } from "../src/lib/format.js";
import { quantile } from "../src/lib/histogram.js";
import { compactTokens, indent, parseKeepingData } from "../src/lib/json.js";
import { DURATION, lacksUnit, parseAmount, SIZE, withUnit } from "../src/lib/units.js";

const SEED = Number(process.env.SEED ?? 1);

describe(`library, with SEED=${SEED}`, () => {
  const random = generator(SEED);

  it("indents JSON like JSON.stringify", () => {
    for (let round = 0; round < 2000; round++) {
      const value = randomJson(random, 4);
      const indented = JSON.stringify(value, null, 2);
      assert.equal(indent(JSON.stringify(value)), indented);
      assert.equal(indent(JSON.stringify(value, null, "\t")), indented);
    }
  });

  it("reads durations and sizes exactly, and refuses what is ambiguous", () => {
    const durations = { "3d": 259_200_000n, "1 h 30 min": 5_400_000n, "1.5H": 5_400_000n };
    const more = { "2 weeks": 1_209_600_000n, "5ms": 5n, "5m": 300_000n, " -1 ": -1n };
    for (const [text, ms] of Object.entries({ ...durations, ...more })) {
      assert.equal(parseAmount(text, DURATION), ms, text);
    }
    const sizes = { "1.5 GiB": 1_610_612_736n, "100mb": 100_000_000n, "8191 PiB": 8191n << 50n };
    for (const [text, size] of Object.entries(sizes)) assert.equal(parseAmount(text, SIZE), size);
    for (const text of [
      "",
      "d",
      "3 d 4",
      "-3d",
      "1,5h",
      "1.5",
      "3M",
      "3 GiB",
      "0.1ms",
      "1constructor",
    ]) {
      assert.equal(parseAmount(text, DURATION), undefined, text);
    }
    for (const text of ["1G", "10m", "3d"]) assert.equal(parseAmount(text, SIZE), undefined, text);
  });

  it("asks for the unit of a short duration, and writes one with its unit", () => {
    for (const text of ["3", " 30 ", "999"]) assert.ok(lacksUnit(text, DURATION), text);
    for (const text of ["0", "-1", "3ms", "3 d", "1000"]) {
      assert.ok(!lacksUnit(text, DURATION), text);
    }
    assert.ok(!lacksUnit("3", SIZE));
    assert.equal(withUnit("500", DURATION), "500 ms");
  });

  it("writes an amount so that it is read back unchanged", () => {
    for (const quantity of [DURATION, SIZE]) {
      for (const size of [...Object.values(quantity.units), 2n ** 63n - 1n, 0n, -1n]) {
        const amount = size * 90n;
        assert.equal(parseAmount(withUnit(`${amount}`, quantity), quantity), amount);
      }
    }
    assert.equal(withUnit("604800000", DURATION), "7 d");
  });

  it("keeps numbers, the order of keys and repeated keys as written", () => {
    const expected = '{\n  "2": 1.0,\n  "1": 9223372036854775807,\n  "1": 1e400\n}';
    assert.equal(indent('{"2" :1.0,"1":9223372036854775807,"1":1e400}'), expected);
  });

  it("splits any start of a JSON text without losing a character", () => {
    for (let round = 0; round < 2000; round++) {
      const whole = JSON.stringify(randomJson(random, 3));
      const start = whole.slice(0, random(whole.length + 1));
      const joined = compactTokens(start)
        .map((it) => it.text)
        .join("");
      assert.equal(joined.replaceAll(" ", ""), start.replaceAll(" ", ""));
    }
  });

  it("indents deep nesting in linear space", () => {
    const text = "[".repeat(20_000) + "]".repeat(20_000);
    assert.ok(indent(text).length < 100 * text.length);
  });

  it("returns the text of each record's data", () => {
    for (let round = 0; round < 2000; round++) {
      const [first, second] = [randomJson(random, 3), randomJson(random, 3)];
      const response = [{ key: '"data":', data: first, size: 1 }, { data: second }];
      const expected = response.map((it) => ({ ...it, data: JSON.stringify(it.data) }));
      assert.deepEqual(parseKeepingData(JSON.stringify(response)), expected);
    }
  });

  it("finds a difference from which both texts follow", () => {
    const text = () => Array.from({ length: 1 + random(8) }, () => random(3)).join("\n");
    for (let round = 0; round < 2000; round++) {
      const [before, after] = [text(), text()];
      /** @param {string} change */
      const without = (change) =>
        diff(before, after)
          .flatMap((it) => (it.change === change ? [] : it.text))
          .join("\n");
      assert.deepEqual([without("added"), without("removed")], [before, after]);
    }
    const changes = diff("a\nb\nc", "a\nx\nc").map((it) => it.change);
    assert.deepEqual(changes, ["kept", "removed", "added", "kept"]);
  });
});

describe("figures", () => {
  it("interpolates quantiles within a bucket", () => {
    assert.equal(quantile(0.5, [100, 200], [0, 10, 0]), 150);
    assert.equal(quantile(0.99, [100, 200], [1, 1, 98]), 200);
    assert.equal(quantile(0.5, [100, 200], [0, 0, 0]), null);
  });

  it("writes long durations in two units", () => {
    const durations = [0.25, 1500, 83_000, 21_599_000, 90_000_000].map(duration);
    assert.deepEqual(durations, ["250 µs", "1.5 s", "1 min 23 s", "5 h 59 min", "1 d 1 h"]);
  });

  it("escapes what would hide or reorder text", () => {
    assert.equal(visible("é\n\u0000\u202egpj.exe"), "é\\n\\u0000\\u202egpj.exe");
  });

  it("tells unknown from zero", () => {
    assert.deepEqual([bytes(null), bytes(0), bytes(1536)], ["–", "0 B", "1.5 KiB"]);
    assert.deepEqual([duration(null), duration(0), duration(604_800_000)], ["–", "0 ms", "7 d"]);
  });
});

/**
 * Returns a function that gives a pseudo-random integer below its argument (MINSTD).
 * @param {number} seed
 */
function generator(seed) {
  let state = seed;
  return (/** @type {number} */ limit) => {
    state = (state * 48_271) % 2_147_483_647;
    return state % limit;
  };
}

/**
 * @param {(limit: number) => number} random
 * @param {number} depth
 * @returns {unknown}
 */
function randomJson(random, depth) {
  const parts = ["data", '"', "\\", ":", ",", "{", "]", " ", "\n", "é"];
  const text = () => Array.from({ length: random(3) }, () => parts[random(parts.length)]).join("");
  const children = () => Array.from({ length: random(4) }, () => randomJson(random, depth - 1));
  const scalars = [text, () => random(2000) / 8 - 100, () => null, () => true];
  const object = () => Object.fromEntries(children().map((child) => [text(), child]));
  const makers = depth > 0 ? [...scalars, children, object, object] : scalars;
  return makers[random(makers.length)]?.();
}
