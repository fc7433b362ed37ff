// Entry point under `starling up`: the dashboard, with the playground as its first view.

import { start } from "./app.js";
import { playground } from "./playground.js";

const sheet = document.createElement("link");
Object.assign(sheet, { rel: "stylesheet", href: "/assets/playground.css" });
sheet.onload = () => start({ playground });
document.head.append(sheet);
