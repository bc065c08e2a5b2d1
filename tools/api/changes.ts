// SPDX-License-Identifier: Apache-2.0
// Finds breaking changes between two API reports.
//
// Types are compared by variance: a program receives outputs (covariant) and passes inputs (contravariant). A
// result may gain fields, and an argument may become optional or accept more values, but not the reverse.
// Unions of literals or tagged objects (error kinds, events) may grow in both positions, because programs are
// expected to have a `default` case.

import { join } from "node:path";
import ts from "@typescript/typescript6";

/** Whether the user's program receives a value (output) or passes it (input). */
type Variance = "output" | "input";

const OPPOSITE = { output: "input", input: "output" } as const satisfies Record<Variance, Variance>;

/** The report of types that no entry point exports. Its classes are opaque to programs. */
const INTERNAL = "/internal.d.ts";

/** Interfaces that programs implement or wrap, so they must not gain required members. */
const IMPLEMENTABLE: ReadonlySet<string> = new Set([
  "Reader",
  "ReaderLike",
  "Codec",
  "KeyCodec",
  "PrefixKeyCodec",
  "Clock",
]);

export const COMPILER_OPTIONS: ts.CompilerOptions = {
  target: ts.ScriptTarget.ESNext,
  module: ts.ModuleKind.NodeNext,
  moduleResolution: ts.ModuleResolutionKind.NodeNext,
  lib: ["lib.esnext.d.ts", "lib.dom.d.ts"],
  types: [],
  strict: true,
  allowImportingTsExtensions: true,
  noEmit: true,
  skipLibCheck: true,
};

/** Lists the breaking changes between two report folders, one per line. */
export function breakingChanges(released: string, current: string, files: readonly string[]): string[] {
  const declared = files.filter((file) => file.endsWith(".d.ts"));
  const program = ts.createProgram(
    declared.flatMap((file) => [join(released, file), join(current, file)]),
    COMPILER_OPTIONS,
  );
  const comparison = new Comparison(program);
  for (const file of declared) {
    if (file !== "internal.d.ts") comparison.compareFiles(join(released, file), join(current, file));
  }
  return comparison.problems();
}

/** Lists the protobuf messages and fields that were removed or changed type. */
export function protoBreakingChanges(released: string, current: string): string[] {
  const now = messagesOf(current);
  const problems: string[] = [];
  for (const [name, fields] of messagesOf(released)) {
    const found = now.get(name);
    if (found === undefined) problems.push(`proto: ${name} is gone`);
    for (const field of found === undefined ? [] : fields) {
      if (!found?.has(field)) problems.push(`proto: ${name} no longer has "${field}"`);
    }
  }
  return problems;
}

function messagesOf(text: string): Map<string, Set<string>> {
  return new Map(
    text.trimEnd().split(/\n(?! )/).map((message) => {
      const [name = "", ...fields] = message.split("\n  ");
      return [name, new Set(fields)];
    }),
  );
}

class Comparison {
  readonly #program: ts.Program;
  readonly #checker: ts.TypeChecker;
  /** Named types already visited, per variance. */
  #seen = new Set<string>();
  /** Named types whose members were compared, also as the base of another type. */
  readonly #covered = new Set<string>();
  /** Pairs of differently named types that are being compared. */
  readonly #openPairs = new Set<string>();
  #problems = new Set<string>();

  constructor(program: ts.Program) {
    this.#program = program;
    this.#checker = program.getTypeChecker();
  }

  problems(): string[] {
    return [...this.#problems].sort();
  }

  compareFiles(released: string, current: string): void {
    const entry = released.slice(released.lastIndexOf("/") + 1, -".d.ts".length);
    const before = this.#exportsOf(released);
    const now = this.#exportsOf(current);
    for (const [name, old] of before) {
      const found = now.get(name);
      if (found === undefined) {
        this.#report(`${entry}: "${name}" is gone`);
        continue;
      }
      if (old.flags & ts.SymbolFlags.ValueModule) continue;
      if (old.flags & ts.SymbolFlags.Value) {
        if (found.flags & ts.SymbolFlags.Value) {
          this.#compare(
            this.#checker.getTypeOfSymbol(old),
            this.#checker.getTypeOfSymbol(found),
            "output",
            name,
          );
        } else this.#report(`${entry}: "${name}" is only a type`);
      }
      if (old.flags & ts.SymbolFlags.Type) {
        if (found.flags & ts.SymbolFlags.Type) this.#compareTypeParameters(old, found, name);
        else this.#report(`${entry}: "${name}" is no type`);
      }
    }
    // Second pass: by now, function signatures have determined the variance of most types.
    for (const [name, old] of before) {
      const found = now.get(name);
      if (found === undefined || ![old, found].every(({ flags }) => flags & ts.SymbolFlags.Type)) continue;
      const [type, other] = [old, found].map((symbol) => this.#checker.getDeclaredTypeOfSymbol(symbol));
      if (type === undefined || other === undefined) continue;
      if (IMPLEMENTABLE.has(name)) this.#reportNewRequired(type, other, name);
      // A program can call the methods of an exported type, even if the package only takes it as an input.
      const hasMethods = isObject(type) &&
        type.getProperties().some(({ flags }) => flags & ts.SymbolFlags.Method);
      if (!this.#covered.has(old.name) || hasMethods) this.#compare(type, other, "output", name);
    }
  }

  #exportsOf(path: string): Map<string, ts.Symbol> {
    const file = this.#program.getSourceFile(path);
    const module = file === undefined ? undefined : this.#checker.getSymbolAtLocation(file);
    const found = module === undefined ? [] : this.#checker.getExportsOfModule(module);
    return new Map(found.map((symbol) => [
      symbol.name,
      symbol.flags & ts.SymbolFlags.Alias ? this.#checker.getAliasedSymbol(symbol) : symbol,
    ]));
  }

  #report(problem: string): void {
    this.#problems.add(problem);
  }

  /** Type parameters are public API, because programs pass explicit type arguments. */
  #compareTypeParameters(old: ts.Symbol, now: ts.Symbol, path: string): void {
    const [before, after] = [typeParametersOf(old), typeParametersOf(now)];
    const required = (list: readonly ts.TypeParameterDeclaration[]): number =>
      list.filter((parameter) => parameter.default === undefined).length;
    if (required(after) > required(before) || after.length < before.length) {
      this.#report(`${path} has other type parameters`);
    }
  }

  /** Marks a named type as visited with this variance. Returns false if it already was. */
  #markVisited(type: ts.Type, name: string, variance: Variance): boolean {
    const key = `${name} ${variance}`;
    if (this.#seen.has(key)) return false;
    this.#seen.add(key);
    this.#cover(type, name);
    return true;
  }

  /** A base type is not marked as seen: an accepted change of a derived type must not hide its own. */
  #cover(type: ts.Type, name: string): void {
    this.#covered.add(name);
    const declared = (type as Partial<ts.TypeReference>).target ?? type;
    for (const base of declared.getBaseTypes() ?? []) this.#cover(base, base.getSymbol()?.name ?? "");
  }

  #reportNewRequired(old: ts.Type, now: ts.Type, path: string): void {
    const before = this.#propertiesOf(old);
    for (const [name, property] of this.#propertiesOf(now)) {
      const known = before.get(name);
      if (isOptionalProperty(property)) continue;
      if (known === undefined) this.#report(`${path}.${name} is new, and required`);
      else if (isOptionalProperty(known)) this.#report(`${path}.${name} is required`);
    }
  }

  #compare(old: ts.Type, now: ts.Type, variance: Variance, path: string): void {
    if (old === now || isUncomparable(old) || isUncomparable(now)) return;
    const [before, after] = [nameOf(old), nameOf(now)];
    if (before !== undefined && after !== undefined && before.symbol.name === after.symbol.name) {
      for (const [i, argument] of before.arguments.entries()) {
        const other = after.arguments[i];
        if (other !== undefined) this.#compare(argument, other, variance, path);
      }
      if (before.symbol === after.symbol) return;
      // Compare a generic type only once, with the type arguments of its first use.
      const { name } = before.symbol;
      if (this.#markVisited(old, name, variance)) this.#compareContent(old, now, variance, name);
      return;
    }
    if (before === undefined || after === undefined) return this.#compareContent(old, now, variance, path);
    // Two generic types with different names can each return new instances of themselves, which would recurse
    // forever.
    const pair = `${before.symbol.name} ${after.symbol.name} ${variance}`;
    if (this.#openPairs.has(pair)) return;
    this.#openPairs.add(pair);
    this.#compareContent(old, now, variance, path);
    this.#openPairs.delete(pair);
  }

  #compareContent(old: ts.Type, now: ts.Type, variance: Variance, path: string): void {
    if (old.isUnion() || now.isUnion()) {
      this.#compareUnions(unionMembers(old), unionMembers(now), variance, path);
    } else if (this.#isList(old) && this.#isList(now)) {
      this.#compareLists(old, now, variance, path);
    } else if (isObject(old) && isObject(now)) {
      this.#compareObjects(old, now, variance, path);
    } else if (!this.#isAssignable(old, now, variance)) {
      this.#report(`${path} was ${this.#textOf(old)}, and is ${this.#textOf(now)}`);
    }
  }

  #isList(type: ts.Type): boolean {
    return this.#checker.isTupleType(type) || this.#checker.isArrayType(type);
  }

  #compareLists(old: ts.Type, now: ts.Type, variance: Variance, path: string): void {
    const before = this.#checker.getTypeArguments(old as ts.TypeReference);
    const after = this.#checker.getTypeArguments(now as ts.TypeReference);
    if (this.#checker.isTupleType(old) !== this.#checker.isTupleType(now) || before.length !== after.length) {
      if (!this.#isAssignable(old, now, variance)) {
        this.#report(`${path} was ${this.#textOf(old)}, and is ${this.#textOf(now)}`);
      }
      return;
    }
    for (const [i, item] of before.entries()) {
      this.#compare(item, after[i] ?? item, variance, `${path}[${i}]`);
    }
  }

  /** An output union must not gain members, and an input union must not lose any. */
  #compareUnions(old: readonly ts.Type[], now: readonly ts.Type[], variance: Variance, path: string): void {
    const [given, known] = variance === "output" ? [now, old] : [old, now];
    const isSet = old.every((type) => isNullish(type) || this.#discriminantOf(type) !== undefined);
    if (known.some(isUncomparable)) return;
    for (const type of given.filter((one) => !isUncomparable(one))) {
      const discriminant = this.#discriminantOf(type);
      const same = known.find((other) => {
        if (type.isStringLiteral() || other.isStringLiteral()) return false;
        if (discriminant !== undefined) return this.#discriminantOf(other) === discriminant;
        const name = nameOf(type)?.symbol.name;
        return name !== undefined && name === nameOf(other)?.symbol.name;
      });
      if (same !== undefined) {
        const [before, after] = variance === "output" ? [same, type] : [type, same];
        this.#compare(
          before,
          after,
          variance,
          discriminant === undefined ? path : `${path} (${discriminant})`,
        );
      } else if (!known.some((other) => this.#isAssignableMember(type, other, variance, path))) {
        if (variance === "output" && isSet && discriminant !== undefined) continue;
        this.#report(
          variance === "output"
            ? `${path} may be ${this.#textOf(type)}`
            : `${path} no longer takes ${this.#textOf(type)}`,
        );
      }
    }
  }

  #isAssignableMember(given: ts.Type, known: ts.Type, variance: Variance, path: string): boolean {
    if (this.#checker.isTypeAssignableTo(given, known)) return true;
    if (!isObject(given) || !isObject(known)) return this.#textOf(given) === this.#textOf(known);
    // Compared method by method, an array and a typed array would recurse forever.
    if (this.#isList(given) !== this.#isList(known)) return false;
    // Anonymous object types are compatible if comparing them reports no problem.
    const own = this.#problems;
    this.#problems = new Set();
    const [before, after] = variance === "output" ? [known, given] : [given, known];
    this.#compareContent(before, after, variance, path);
    const isSame = this.#problems.size === 0;
    this.#problems = own;
    return isSame;
  }

  /** Returns the discriminant of a union member: a string literal, or a literal field such as `type`. */
  #discriminantOf(type: ts.Type): string | undefined {
    if (type.isStringLiteral()) return type.value;
    if (!isObject(type)) return undefined;
    for (const property of type.getProperties()) {
      const value = this.#checker.getTypeOfSymbol(property);
      if (value.isStringLiteral()) return `${property.name} "${value.value}"`;
    }
    return undefined;
  }

  #compareObjects(old: ts.Type, now: ts.Type, variance: Variance, path: string): void {
    const before = this.#propertiesOf(old);
    const after = this.#propertiesOf(now);
    // Only the class constructs its instances, so their members are outputs even in an input position.
    const isClassInstance = ((now.getSymbol()?.flags ?? 0) & ts.SymbolFlags.Class) !== 0;
    for (const [own, property] of before) {
      const name = `${path}.${own}`;
      const found = after.get(own);
      if (found === undefined) {
        this.#report(`${name} is gone`);
        continue;
      }
      const [wasOptional, isOptional] = [isOptionalProperty(property), isOptionalProperty(found)];
      if (variance === "output" && isOptional && !wasOptional) this.#report(`${name} may be absent`);
      if (variance === "input" && wasOptional && !isOptional) this.#report(`${name} is required`);
      const [type, other] = this.#typesOf(property, found, wasOptional !== isOptional);
      this.#compare(type, other, isClassInstance ? "output" : variance, name);
    }
    if (variance === "input" && !isClassInstance) this.#reportNewRequired(old, now, path);
    for (const kind of [ts.SignatureKind.Call, ts.SignatureKind.Construct]) {
      const calls = this.#checker.getSignaturesOfType(now, kind);
      for (const [i, signature] of this.#checker.getSignaturesOfType(old, kind).entries()) {
        this.#compareSignature(signature, calls, { i, variance, path });
      }
    }
  }

  /** Returns the types of two fields or parameters, without `undefined` if only one is optional. */
  #typesOf(old: ts.Symbol, now: ts.Symbol, isOneOptional: boolean): readonly [ts.Type, ts.Type] {
    const [type, other] = [this.#checker.getTypeOfSymbol(old), this.#checker.getTypeOfSymbol(now)];
    if (!isOneOptional) return [type, other];
    return [this.#checker.getNonNullableType(type), this.#checker.getNonNullableType(other)];
  }

  #propertiesOf(type: ts.Type): Map<string, ts.Symbol> {
    return new Map(
      this.#checker.getPropertiesOfType(type).map((symbol) => [displayName(symbol.name), symbol]),
    );
  }

  /** At least one new overload must be compatible with the old signature. */
  #compareSignature(
    old: ts.Signature,
    now: readonly ts.Signature[],
    { i, variance, path }: { readonly i: number; readonly variance: Variance; readonly path: string },
  ): void {
    const own = this.#problems;
    let found: Set<string> | undefined;
    const seenBefore = now.length > 1 ? this.#seen : undefined;
    let seen = this.#seen;
    for (const candidate of new Set([now[i] ?? now[0], ...now])) {
      if (candidate === undefined) continue;
      this.#problems = new Set();
      // The problems of a rejected overload are discarded, so its types must not count as visited.
      if (seenBefore !== undefined) this.#seen = new Set(seenBefore);
      this.#compareCalls(old, candidate, variance, path);
      if (found === undefined || this.#problems.size === 0) [found, seen] = [this.#problems, this.#seen];
      if (found.size === 0) break;
    }
    this.#seen = seen;
    this.#problems = own;
    if (found === undefined) this.#report(`${path} can no longer be called`);
    for (const problem of found ?? []) this.#report(problem);
  }

  #compareCalls(old: ts.Signature, now: ts.Signature, variance: Variance, path: string): void {
    const [before, after] = [old.getParameters(), now.getParameters()];
    const isRest = (parameter: ts.Symbol | undefined): boolean => {
      const declaration = parameter?.valueDeclaration;
      return declaration !== undefined && ts.isParameter(declaration) &&
        declaration.dotDotDotToken !== undefined;
    };
    const required = (list: readonly ts.Symbol[]): number =>
      list.filter((parameter) => !isOptionalParameter(parameter) && !isRest(parameter)).length;
    if (variance === "output" && required(after) > required(before)) {
      this.#report(`${path}() needs ${required(after)} arguments, and not ${required(before)}`);
    }
    if (after.length < before.length && !isRest(after.at(-1))) {
      this.#report(`${path}() has ${after.length} parameters, and not ${before.length}`);
    }
    if ((now.typeParameters?.length ?? 0) < (old.typeParameters?.length ?? 0)) {
      this.#report(`${path}() has other type parameters`);
    }
    for (const [i, parameter] of before.entries()) {
      const other = after[i];
      if (other === undefined || isRest(parameter) !== isRest(other)) continue;
      const name = `${path}(${parameter.name})`;
      const isOneOptional = isOptionalParameter(parameter) !== isOptionalParameter(other);
      const [type, ofOther] = this.#typesOf(parameter, other, isOneOptional);
      this.#compare(type, ofOther, OPPOSITE[variance], name);
    }
    this.#compare(old.getReturnType(), now.getReturnType(), variance, `${path}()`);
  }

  #isAssignable(old: ts.Type, now: ts.Type, variance: Variance): boolean {
    if (this.#textOf(old) === this.#textOf(now)) return true;
    const [given, known] = variance === "output" ? [now, old] : [old, now];
    return this.#checker.isTypeAssignableTo(given, known);
  }

  #textOf(type: ts.Type): string {
    const flags = ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.InTypeAlias;
    return this.#checker.typeToString(type, undefined, flags);
  }
}

/** Returns the declared name and type arguments; `undefined` for an anonymous type. */
function nameOf(
  type: ts.Type,
): { readonly symbol: ts.Symbol; readonly arguments: readonly ts.Type[] } | undefined {
  if (type.aliasSymbol !== undefined) {
    return { symbol: type.aliasSymbol, arguments: type.aliasTypeArguments ?? [] };
  }
  const symbol = type.getSymbol();
  const isNamed = symbol !== undefined &&
    (symbol.flags & (ts.SymbolFlags.Class | ts.SymbolFlags.Interface)) !== 0;
  // A constructor type has the same symbol as its instance type.
  if (!isNamed || type.getConstructSignatures().length > 0) return undefined;
  const reference = type as ts.TypeReference;
  return { symbol, arguments: reference.typeArguments ?? [] };
}

/** Whether a type cannot be compared: it is `any`, depends on a type parameter, or is an internal class. */
function isUncomparable(type: ts.Type): boolean {
  if (type.flags & (ts.TypeFlags.Any | ts.TypeFlags.Instantiable)) return true;
  const declaration = type.getSymbol()?.declarations?.[0];
  return declaration !== undefined && ts.isClassDeclaration(declaration) &&
    declaration.getSourceFile().fileName.endsWith(INTERNAL);
}

function isObject(type: ts.Type): boolean {
  return type.isIntersection() ? type.types.every(isObject) : (type.flags & ts.TypeFlags.Object) !== 0;
}

function isNullish(type: ts.Type): boolean {
  return (type.flags & (ts.TypeFlags.Undefined | ts.TypeFlags.Null | ts.TypeFlags.Void)) !== 0;
}

function unionMembers(type: ts.Type): readonly ts.Type[] {
  return type.isUnion() ? type.types : [type];
}

function isOptionalProperty(symbol: ts.Symbol): boolean {
  return (symbol.flags & ts.SymbolFlags.Optional) !== 0;
}

function isOptionalParameter(parameter: ts.Symbol): boolean {
  const declaration = parameter.valueDeclaration;
  return declaration !== undefined && ts.isParameter(declaration) &&
    (declaration.questionToken !== undefined || declaration.initializer !== undefined);
}

function typeParametersOf(symbol: ts.Symbol): readonly ts.TypeParameterDeclaration[] {
  for (const declaration of symbol.declarations ?? []) {
    const isGeneric = ts.isInterfaceDeclaration(declaration) || ts.isClassDeclaration(declaration) ||
      ts.isTypeAliasDeclaration(declaration);
    if (isGeneric) return declaration.typeParameters ?? [];
  }
  return [];
}

/** `__@asyncDispose@123` → `[Symbol.asyncDispose]`. */
function displayName(name: string): string {
  const [, symbol] = /^_*@(\w+)@\d+$/.exec(name) ?? [];
  return symbol === undefined ? name : `[Symbol.${symbol}]`;
}
