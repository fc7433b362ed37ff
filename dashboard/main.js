// Entry point. `starling up` serves another, which adds its playground.

import { start } from "./app.js";

start({});
