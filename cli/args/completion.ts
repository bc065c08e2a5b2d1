// SPDX-License-Identifier: Apache-2.0
// Shell completion. The scripts are static, so pressing Tab starts no JavaScript runtime.

import { UsageError } from "./arguments.ts";
import {
  type CliCommands,
  GLOBAL_OPTIONS,
  type OptionSpec,
  parseChoices,
  parseOptionSpecs,
} from "./command.ts";

export function completionScript(commands: CliCommands, shell: string | undefined): string {
  const scopes = completionScopes(commands);
  if (shell === "bash") return bashScript(scopes);
  if (shell === "zsh") return `autoload -U +X bashcompinit && bashcompinit\n${bashScript(scopes)}`;
  if (shell === "fish") return fishScript(scopes);
  throw new UsageError(`unsupported shell "${shell}": expected bash, zsh or fish`);
}

/** The completions after a command prefix such as `tikv`, `tikv txn` or `tikv txn export`. */
interface CompletionScope {
  readonly path: string;
  readonly completions: readonly string[];
  readonly options: readonly OptionSpec[];
}

function completionScopes(commands: CliCommands): CompletionScope[] {
  const names = Object.keys(commands);
  const topLevelCommands = [...new Set(names.map((name) => name.replace(/ .*/, "")))];
  return [
    { path: "tikv", completions: topLevelCommands, options: parseOptionSpecs(GLOBAL_OPTIONS) },
    ...Array.from(new Set([...topLevelCommands, ...names]), (name) => {
      const command = commands[name] ?? commands[`${name} list`];
      const subcommands = names.filter((fullName) => fullName.startsWith(`${name} `)).map((fullName) =>
        fullName.slice(name.length + 1)
      );
      return {
        path: `tikv ${name}`,
        completions: name === "help"
          ? topLevelCommands
          : [...subcommands, ...parseChoices(command?.operands)],
        options: parseOptionSpecs({
          ...command?.options,
          ...command?.isOffline ? { help: "" } : GLOBAL_OPTIONS,
        }),
      };
    }),
  ];
}

function valueOptionNames(scopes: readonly CompletionScope[]): string[] {
  return [
    ...new Set(
      scopes.flatMap(({ options }) => options).filter(({ type }) => type !== "flag").map(({ name }) =>
        `--${name}`
      ),
    ),
  ];
}

function bashScript(scopes: readonly CompletionScope[]): string {
  const valueOptionPattern = valueOptionNames(scopes).join("|");
  const branches = scopes.flatMap(({ path, completions, options }) => [
    `"${path}:") offers="${completions.join(" ")}" ;;`,
    `"${path}:-") offers="${options.map(({ name }) => `--${name}`).join(" ")}" ;;`,
    ...options.filter(({ choices }) => choices.length > 0).map(({ name, choices }) =>
      `"${path}:--${name}") offers="${choices.join(" ")}" ;;`
    ),
  ]);
  return `_tikv() {
  local i word scope=tikv pending= offers= typed="\${COMP_WORDS[COMP_CWORD]}"
  for ((i = 1; i < COMP_CWORD; i++)); do
    word="\${COMP_WORDS[i]}"
    if [[ $word == "=" ]]; then continue; fi
    if [[ -n $pending ]]; then pending=; continue; fi
    case "$word" in ${valueOptionPattern}) pending="$word" ;; esac
    case "$scope $word" in ${scopes.map(({ path }) => `"${path}"`).join("|")}) scope="$scope $word" ;; esac
  done
  if [[ -z $pending && $typed == -* ]]; then pending=-; fi
  case "$scope:$pending" in
    ${branches.join("\n    ")}
  esac
  COMPREPLY=($(compgen -W "$offers" -- "$typed"))
}
complete -o default -F _tikv tikv`;
}

function fishScript(scopes: readonly CompletionScope[]): string {
  const rules = scopes.flatMap(({ path, completions, options }) =>
    [
      ...completions.length === 0 ? [] : [`-f -a "${completions.join(" ")}"`],
      ...options.map(({ name, type, choices }) =>
        `-l ${name}${choices.length > 0 ? ` -x -a "${choices.join(" ")}"` : type === "flag" ? "" : " -r"}`
      ),
    ].map((rule) => `complete -c tikv -n "__tikv_in ${path}" ${rule}`)
  );
  return `function __tikv_in
  set -l scope tikv
  set -l previous ""
  for word in (commandline -opc)
    if not contains -- $previous ${valueOptionNames(scopes).join(" ")}
      and contains -- "$scope $word" ${scopes.map(({ path }) => `"${path}"`).join(" ")}
      set scope "$scope $word"
    end
    set previous $word
  end
  test $scope = "$argv"
end
${rules.join("\n")}`;
}
