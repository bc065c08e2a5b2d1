// SPDX-License-Identifier: Apache-2.0
// Lazy descriptors for the generated modules; written by hand. protobuf-es builds every descriptor at import, which
// would dominate the client's import time. These are built on first property access.

import type { DescEnum, DescFile, DescMessage, DescMethod, DescService } from "@bufbuild/protobuf";
import * as library from "@bufbuild/protobuf/codegenv2";

/** Returns a descriptor that is built on first access. */
type Lazy<T> = <Own extends T>(make: () => Own) => Own;

/** Returns the lazy constructor for one kind of descriptor, given its fields. */
function lazyKind<T extends object>(fields: readonly (keyof T)[]): Lazy<T> {
  const makers = new WeakMap<object, () => T>();
  const prototype = {};
  for (const field of fields) {
    Object.defineProperty(prototype, field, {
      get(this: T): unknown {
        const make = makers.get(this);
        if (make === undefined) return undefined;
        // Copy the real descriptor's properties, so that later reads bypass these getters.
        Object.defineProperties(this, Object.getOwnPropertyDescriptors(make()));
        Object.setPrototypeOf(this, Object.prototype);
        makers.delete(this);
        return this[field];
      },
    });
  }
  return (make) => {
    const desc = Object.create(prototype);
    makers.set(desc, make);
    return desc;
  };
}

const FILE = ["kind", "proto", "deprecated", "name"] as const;
const TYPE = [...FILE, "file", "typeName"] as const;

const lazyFile = /* @__PURE__ */ lazyKind<DescFile>([
  ...FILE,
  "edition",
  "dependencies",
  "enums",
  "messages",
  "extensions",
  "services",
  "toString",
]);
export const lazyMessage: Lazy<DescMessage> = /* @__PURE__ */ lazyKind<DescMessage>([
  ...TYPE,
  "parent",
  "fields",
  "field",
  "oneofs",
  "members",
  "nestedEnums",
  "nestedMessages",
  "nestedExtensions",
  "toString",
]);
export const lazyEnum: Lazy<DescEnum> = /* @__PURE__ */ lazyKind<DescEnum>([
  ...TYPE,
  "parent",
  "open",
  "value",
  "values",
  "sharedPrefix",
  "toString",
]);
const lazyService = /* @__PURE__ */ lazyKind<DescService>([...TYPE, "methods", "method", "toString"]);
export const lazyMethod: Lazy<DescMethod> = /* @__PURE__ */ lazyKind<DescMethod>([
  ...FILE,
  "parent",
  "localName",
  "methodKind",
  "input",
  "output",
  "idempotency",
  "toString",
]);

/** Describes a file, given its definitions in base64 and the files that it imports. */
export const fileDesc: typeof library.fileDesc = (definitions, imports) =>
  lazyFile(() => library.fileDesc(definitions, imports));

/** Describes a message by its index path in the file. */
export const messageDesc: typeof library.messageDesc = (file, path, ...paths) =>
  lazyMessage(() => library.messageDesc(file, path, ...paths));

/** Describes an enum by its index path in the file. */
export const enumDesc: typeof library.enumDesc = (file, path, ...paths) =>
  lazyEnum(() => library.enumDesc(file, path, ...paths));

/** The services of this program. A bundler removes the definitions of those that nothing refers to. */
const services: DescService[] = [];

/** Describes a service by its index path in the file. */
export function serviceDesc<T extends library.GenServiceMethods>(
  file: DescFile,
  path: number,
): library.GenService<T> {
  const service = lazyService(() => library.serviceDesc<T>(file, path));
  services.push(service);
  return service;
}

/** Returns the generated descriptor of a compact method, or the method itself if this program has none. */
export function generatedMethod<M extends DescMethod>(method: M): M {
  const service = services.find(({ typeName }) => typeName === method.parent.typeName);
  return service?.method[method.localName] as M | undefined ?? method;
}
