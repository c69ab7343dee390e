/** `kelp completion`: what a shell needs to complete kelp's words. */
import { Argument, type Command } from "commander";
import { subcommand } from "../../args/subcommand.ts";
import { writeOut } from "../../output/write-out.ts";
import { bashCompletion } from "./bash.ts";
import { completionTree, type Place } from "./completion-tree.ts";
import { fishCompletion } from "./fish.ts";
import { zshCompletion } from "./zsh.ts";

const SHELLS = { bash: bashCompletion, zsh: zshCompletion, fish: fishCompletion } satisfies Record<
  string,
  (places: readonly Place[]) => string
>;

const HELP = `
For this shell, and for all that come:
  bash  eval "$(kelp completion bash)"      in ~/.bashrc
  zsh   eval "$(kelp completion zsh)"       in ~/.zshrc, after compinit
  fish  kelp completion fish | source       in ~/.config/fish/config.fish
Names of pools, OSDs and rules are completed where a cluster is found without
options: by KELP_COORDINATOR and KELP_KEY_FILE, or as that of kelp up.`;

export function registerCompletion(program: Command): void {
  subcommand(program, "completion", "print what a shell needs to complete kelp's words")
    .addArgument(new Argument("<shell>").choices(Object.keys(SHELLS)))
    .addHelpText("after", HELP)
    .action(async (shell: keyof typeof SHELLS) => {
      await writeOut(process.stdout, [SHELLS[shell](completionTree(program))]);
    });
}
