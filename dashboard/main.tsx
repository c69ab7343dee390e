import { render } from "preact";
import "./ui/theme.css";
import "./ui/ui.css";
import { App } from "./shell/app.tsx";

render(<App />, document.body);
