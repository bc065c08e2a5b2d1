// SPDX-License-Identifier: Apache-2.0
// Builds the API report: one declaration file per entry point, without comments.

import { basename, join, relative } from "node:path";
import ts from "@typescript/typescript6";

/** File contents by path relative to the report folder. */
export type Report = ReadonlyMap<string, string>;

/** The report file for types that are reachable from an entry point but not exported. */
const INTERNAL = "internal";

/** Generated code follows kvproto, so only its names and fields are listed. */
const GENERATED_ENTRY = "./proto";

/** Returns the report for the sources in `root`; `exports` is from its `deno.json`. */
export function reportOf(root: string, exports: Readonly<Record<string, string>>): Report {
  const reporter = new Reporter(root, exports);
  return reporter.report();
}

/** Returns the report file name of an entry point, without the extension. */
export function fileOfEntry(entry: string): string {
  return entry === "." ? "client" : entry.slice("./".length);
}

/** A relative path with forward slashes, also on Windows. */
function pathIn(root: string, file: string): string {
  return relative(root, file).replaceAll("\\", "/");
}

/** Loads each source as its isolated declarations, which avoids type inference. */
function programOf(root: string, entries: readonly string[]): ts.Program {
  const options: ts.CompilerOptions = {
    target: ts.ScriptTarget.ESNext,
    module: ts.ModuleKind.NodeNext,
    moduleResolution: ts.ModuleResolutionKind.NodeNext,
    lib: ["lib.esnext.d.ts", "lib.dom.d.ts"],
    types: [],
    strict: true,
    exactOptionalPropertyTypes: true,
    allowImportingTsExtensions: true,
    noEmit: true,
    skipLibCheck: true,
  };
  const host = ts.createCompilerHost(options);
  const readSource = host.getSourceFile;
  host.getSourceFile = (name, version, ...rest) => {
    const isOwn = !name.includes("/node_modules/") && !name.endsWith(".d.ts");
    if (!isOwn) return readSource(name, version, ...rest);
    const text = host.readFile(name);
    if (text === undefined) return undefined;
    // Generated files are fully annotated, and only their names are reported.
    if (pathIn(root, name).startsWith("gen/")) return ts.createSourceFile(name, text, version, true);
    const declared = ts.transpileDeclaration(text, {
      fileName: name,
      compilerOptions: { ...options, isolatedDeclarations: true, removeComments: true, noEmit: false },
    });
    return ts.createSourceFile(name, declared.outputText, version, true);
  };
  return ts.createProgram(entries.map((file) => join(root, file)), options, host);
}

/** A report file under construction. */
interface ReportFile {
  /** Symbols by local name. */
  readonly names: Map<string, ts.Symbol>;
  readonly imports: Map<string, Set<string>>;
  readonly parts: string[];
  readonly reExports: Map<string, string[]>;
}

class Reporter {
  readonly #root: string;
  readonly #exports: Readonly<Record<string, string>>;
  readonly #program: ts.Program;
  readonly #checker: ts.TypeChecker;
  readonly #pages = new Map<string, ReportFile>();
  /** Where a symbol is declared in the report, and under which name. */
  readonly #locations = new Map<ts.Symbol, { readonly page: string; readonly name: string }>();
  readonly #queue: ts.Symbol[] = [];

  constructor(root: string, exports: Readonly<Record<string, string>>) {
    this.#root = root;
    this.#exports = exports;
    this.#program = programOf(root, Object.values(exports));
    this.#checker = this.#program.getTypeChecker();
  }

  report(): Report {
    const report = new Map<string, string>();
    const entries = Object.keys(this.#exports).filter((entry) => entry !== GENERATED_ENTRY);
    // Assign all names first, so that references between entry points resolve.
    for (const entry of entries) this.#nameExports(fileOfEntry(entry), this.#symbolsOf(entry));
    this.#pageOf(INTERNAL);
    for (let symbol = this.#queue.shift(); symbol !== undefined; symbol = this.#queue.shift()) {
      this.#declare(symbol);
    }
    for (const [name, page] of this.#pages) report.set(`${name}.d.ts`, textOf(page));
    if (GENERATED_ENTRY in this.#exports) {
      report.set(`${fileOfEntry(GENERATED_ENTRY)}.txt`, this.#generatedNames());
    }
    return report;
  }

  #symbolsOf(entry: string): ts.Symbol[] {
    const file = this.#program.getSourceFile(join(this.#root, this.#exports[entry] ?? ""));
    const module = file === undefined ? undefined : this.#checker.getSymbolAtLocation(file);
    if (module === undefined) throw new Error(`Cannot read the entry "${entry}": it exports nothing`);
    return this.#checker.getExportsOfModule(module).sort((a, b) => a.name < b.name ? -1 : 1);
  }

  #resolve(symbol: ts.Symbol): ts.Symbol {
    return symbol.flags & ts.SymbolFlags.Alias ? this.#checker.getAliasedSymbol(symbol) : symbol;
  }

  #pageOf(name: string): ReportFile {
    let page = this.#pages.get(name);
    if (page === undefined) {
      page = { names: new Map(), imports: new Map(), parts: [], reExports: new Map() };
      this.#pages.set(name, page);
    }
    return page;
  }

  #nameExports(name: string, exported: readonly ts.Symbol[]): void {
    const page = this.#pageOf(name);
    for (const one of exported) {
      const symbol = this.#resolve(one);
      const location = this.#locations.get(symbol);
      if (symbol.flags & ts.SymbolFlags.ValueModule) {
        const file = symbol.declarations?.[0]?.getSourceFile().fileName ?? "";
        const entry = Object.entries(this.#exports).find(([, path]) => join(this.#root, path) === file)?.[0];
        if (entry === undefined) throw new Error(`Cannot report "${one.name}": it is no entry`);
        push(page.reExports, `* as ${one.name}`, `./${fileOfEntry(entry)}.d.ts`);
      } else if (location !== undefined) {
        push(page.reExports, `./${location.page}.d.ts`, renamed(location.name, one.name));
      } else {
        page.names.set(one.name, symbol);
        this.#locations.set(symbol, { page: name, name: one.name });
        this.#queue.push(symbol);
      }
    }
  }

  /** Returns a symbol's location, queuing it for the internal file if it has none. */
  #locationOf(symbol: ts.Symbol): { readonly page: string; readonly name: string } {
    let location = this.#locations.get(symbol);
    if (location === undefined) {
      const { names } = this.#pageOf(INTERNAL);
      let name = symbol.name;
      for (let i = 2; names.has(name); i++) name = `${symbol.name}${i}`;
      names.set(name, symbol);
      location = { page: INTERNAL, name };
      this.#locations.set(symbol, location);
      this.#queue.push(symbol);
    }
    return location;
  }

  #declare(symbol: ts.Symbol): void {
    const { page, name } = this.#locationOf(symbol);
    for (const declaration of symbol.declarations ?? []) {
      if (page === INTERNAL && ts.isClassDeclaration(declaration)) {
        // Members of internal classes are not public API.
        const parameters = declaration.typeParameters?.map((parameter) => parameter.name.text).join(", ");
        const generic = parameters === undefined ? "" : `<${parameters}>`;
        this.#pageOf(page).parts.push(`export declare class ${name}${generic} {}`);
        continue;
      }
      const isVariable = ts.isVariableDeclaration(declaration);
      const text = this.#textOf(declaration, page, name);
      this.#pageOf(page).parts.push(isVariable ? `export declare const ${text};` : text);
    }
  }

  /** Returns a declaration's text, with references renamed to their local names in the report file. */
  #textOf(declaration: ts.Declaration, page: string, name: string): string {
    const file = declaration.getSourceFile();
    const start = declaration.getStart(file);
    const edits: { from: number; to: number; text: string }[] = [];
    const visit = (node: ts.Node): void => {
      const isHidden = ts.isClassElement(node) && !ts.isConstructorDeclaration(node) &&
        (node.name !== undefined && ts.isPrivateIdentifier(node.name) || isPrivate(node) ||
          isDuplicateMethod(node));
      if (isHidden) {
        edits.push({ from: node.getStart(file), to: node.end, text: "" });
        return;
      }
      if (ts.isConstructorDeclaration(node) && this.#isInternalConstructor(node)) {
        edits.push({ from: node.getStart(file), to: node.end, text: "private constructor();" });
        return;
      }
      if (ts.isTypeQueryNode(node) && this.#isModule(node.exprName)) {
        edits.push({
          from: node.getStart(file),
          to: node.end,
          text: this.#typeOfModule(node.exprName, page),
        });
        return;
      }
      if (ts.isQualifiedName(node) && this.#isModule(node.left)) {
        // Replace a member of a namespace import with a named import.
        const text = this.#localName(page, node.right, declaration) ?? node.right.text;
        edits.push({ from: node.getStart(file), to: node.end, text });
        return;
      }
      if (ts.isIdentifier(node)) {
        const text = node.parent === declaration && "name" in declaration && declaration.name === node
          ? name
          : this.#localName(page, node, declaration);
        if (text !== undefined && text !== node.text) {
          edits.push({ from: node.getStart(file), to: node.end, text });
        }
      }
      ts.forEachChild(node, visit);
    };
    visit(declaration);
    let text = file.text.slice(start, declaration.end);
    for (const edit of edits.sort((a, b) => b.from - a.from)) {
      text = text.slice(0, edit.from - start) + edit.text + text.slice(edit.to - start);
    }
    const isExported = ts.isVariableDeclaration(declaration) || /^export\b/.test(text);
    return isExported ? text : `export ${text}`;
  }

  /** Whether a constructor takes an unexported type, which means that only the package can call it. */
  #isInternalConstructor(node: ts.ConstructorDeclaration): boolean {
    let isInternal = false;
    const visit = (part: ts.Node): void => {
      if (ts.isTypeReferenceNode(part)) {
        const found = this.#checker.getSymbolAtLocation(part.typeName);
        const symbol = found === undefined || found.flags & ts.SymbolFlags.TypeParameter
          ? undefined
          : this.#resolve(found);
        const file = symbol?.declarations?.[0]?.getSourceFile().fileName ?? "";
        const isOwn = pathIn(this.#root, file).startsWith("src/");
        if (symbol !== undefined && isOwn && (this.#locations.get(symbol)?.page ?? INTERNAL) === INTERNAL) {
          isInternal = true;
        }
      }
      ts.forEachChild(part, visit);
    };
    for (const parameter of node.parameters) visit(parameter);
    return isInternal;
  }

  #isModule(name: ts.EntityName): boolean {
    const found = this.#checker.getSymbolAtLocation(name);
    return found !== undefined && (this.#resolve(found).flags & ts.SymbolFlags.ValueModule) !== 0;
  }

  /** `typeof` a module namespace, as an object type. */
  #typeOfModule(name: ts.EntityName, page: string): string {
    const found = this.#checker.getSymbolAtLocation(name);
    const members = found === undefined ? [] : this.#checker.getExportsOfModule(this.#resolve(found));
    const lines = members.map((member) => {
      const symbol = this.#resolve(member);
      const location = this.#locationOf(symbol);
      const local = location.page === page
        ? location.name
        : this.#import(this.#pageOf(page), `./${location.page}.d.ts`, location.name, symbol);
      return `readonly ${member.name}: typeof ${local};\n`;
    });
    return `{\n${lines.join("")}}`;
  }

  /**
   * Returns the local name of an identifier's target; `undefined` for globals and for declarations inside
   * `within`.
   */
  #localName(pageName: string, node: ts.Identifier, within: ts.Node): string | undefined {
    const isName = (ts.isPropertySignature(node.parent) || ts.isMethodSignature(node.parent) ||
      ts.isParameter(node.parent) || ts.isClassElement(node.parent) || ts.isNamedTupleMember(node.parent)) &&
      node.parent.name === node;
    if (isName) return undefined;
    const found = this.#checker.getSymbolAtLocation(node);
    if (found === undefined) return undefined;
    const symbol = this.#resolve(found);
    const declared = symbol.declarations?.[0];
    if (declared === undefined || isInside(declared, within)) return undefined;
    const file = declared.getSourceFile();
    if (this.#program.isSourceFileDefaultLibrary(file)) return undefined;
    const page = this.#pageOf(pageName);
    const isTopLevel = declared.parent === file || ts.isVariableDeclarationList(declared.parent);
    if (!isTopLevel) return undefined;
    const path = pathIn(this.#root, file.fileName);
    if (path.startsWith("gen/") || file.fileName.includes("/node_modules/")) {
      const from = path.startsWith("gen/") ? `../../../gen/${basename(path)}` : this.#packageOf(found);
      return this.#import(page, from, symbol.name, symbol);
    }
    const location = this.#locationOf(symbol);
    return location.page === pageName
      ? location.name
      : this.#import(page, `./${location.page}.d.ts`, location.name, symbol);
  }

  #packageOf(alias: ts.Symbol): string {
    let node: ts.Node | undefined = alias.declarations?.[0];
    while (node !== undefined && !ts.isImportDeclaration(node)) node = node.parent;
    if (node !== undefined && ts.isStringLiteral(node.moduleSpecifier)) return node.moduleSpecifier.text;
    throw new Error(`Cannot tell where "${alias.name}" is imported from`);
  }

  #import(page: ReportFile, from: string, name: string, symbol: ts.Symbol): string {
    let own = name;
    for (let i = 2; page.names.has(own) && page.names.get(own) !== symbol; i++) own = `${name}${i}`;
    page.names.set(own, symbol);
    let names = page.imports.get(from);
    if (names === undefined) page.imports.set(from, names = new Set());
    names.add(renamed(name, own));
    return own;
  }

  /** Lists each message and enum, followed by its fields. */
  #generatedNames(): string {
    const lines: string[] = [];
    for (const namespace of this.#symbolsOf(GENERATED_ENTRY)) {
      for (const one of this.#checker.getExportsOfModule(this.#resolve(namespace))) {
        if (!(one.flags & ts.SymbolFlags.TypeAlias)) continue;
        const declaration = one.declarations?.find(ts.isTypeAliasDeclaration);
        const fields: string[] = [];
        const visit = (node: ts.Node): void => {
          if (!ts.isPropertySignature(node)) return ts.forEachChild(node, visit);
          fields.push(node.getText().replace(/;$/, "").replaceAll(/\s+/g, " "));
        };
        if (declaration !== undefined) visit(declaration.type);
        lines.push([`${namespace.name}.${one.name}`, ...fields].join("\n  "));
      }
    }
    return `${lines.sort().join("\n")}\n`;
  }
}

function isPrivate(node: ts.ClassElement): boolean {
  return ts.canHaveModifiers(node) &&
    (ts.getModifiers(node)?.some(({ kind }) => kind === ts.SyntaxKind.PrivateKeyword) ?? false);
}

/** The compiler emits a method with a computed name twice, the second time as a property. */
function isDuplicateMethod(node: ts.ClassElement): boolean {
  const name = node.name?.getText();
  return ts.isPropertyDeclaration(node) && name?.startsWith("[") === true &&
    node.parent.members.some((other) => ts.isMethodDeclaration(other) && other.name.getText() === name);
}

function isInside(node: ts.Node, outer: ts.Node): boolean {
  for (let at: ts.Node | undefined = node; at !== undefined; at = at.parent) if (at === outer) return true;
  return false;
}

function renamed(name: string, own: string): string {
  return name === own ? name : `${name} as ${own}`;
}

function push(map: Map<string, string[]>, key: string, value: string): void {
  const list = map.get(key);
  if (list === undefined) map.set(key, [value]);
  else list.push(value);
}

function textOf(page: ReportFile): string {
  const lines = ["// SPDX-License-Identifier: Apache-2.0", "// Written by `deno task api`. Do not edit.", ""];
  for (const [from, names] of [...page.imports].sort(([a], [b]) => a < b ? -1 : 1)) {
    lines.push(`import type { ${[...names].sort().join(", ")} } from "${from}";`);
  }
  for (const [from, names] of [...page.reExports].sort(([a], [b]) => a < b ? -1 : 1)) {
    if (from.startsWith("*")) lines.push(`export ${from} from "${names[0]}";`);
    else lines.push(`export { ${names.sort().join(", ")} } from "${from}";`);
  }
  return `${lines.join("\n")}\n\n${page.parts.join("\n")}\n`;
}
