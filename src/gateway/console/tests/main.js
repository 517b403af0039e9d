// All tests run in one process, so that they share a browser. `compat/console` runs this file.

import "./lib.js";
import "./pages.js";
import "./topics.js";
import "./messages.js";
import "./values.js";
import "./groups.js";
import "./delivery.js";
import "./clients.js";
import "./history.js";
import "./schemas.js";
import "./security.js";
import "./actions.js";
import "./answers.js";
import "./entries.js";
import "./logins.js";
import "./large.js";
