#!/usr/bin/env node
// The command `highwater` of a packed package. It becomes the binary for this platform.

import { existsSync } from "node:fs";
import { OWN_BINARY } from "./process.js";

if (!existsSync(OWN_BINARY)) {
  console.error(`highwater: this package has no binary for this platform: ${OWN_BINARY}`);
  process.exit(127);
}
process.execve(OWN_BINARY, ["highwater", ...process.argv.slice(2)], process.env);
