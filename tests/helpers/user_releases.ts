// SPDX-License-Identifier: Apache-2.0
// A collection's definitions in successive releases of an application.

import { type Codec, codec, type Reader } from "../../mod.ts";
import { type Collection, type CollectionWriter, defineCollection } from "../../src/collection/mod.ts";
import { schemaOf } from "./function_schema.ts";

export interface User {
  readonly name: string;
  readonly email?: string | undefined;
  readonly role?: string | undefined;
  readonly visits?: number | undefined;
}

const INDEXES = {
  byName: (user: User): string => user.name,
  byRole: (user: User): string | undefined => user.role,
};
const UNIQUE = { byEmail: (user: User): string | undefined => user.email };

export type Users = Collection<typeof codec.utf8, Codec<User>, typeof INDEXES, typeof UNIQUE>;
export type UserWriter = CollectionWriter<typeof codec.utf8, Codec<User>, typeof INDEXES, typeof UNIQUE>;

export function usersWith(value: Codec<User>): Users {
  return defineCollection({ prefix: "user/", key: codec.utf8, value, indexes: INDEXES, unique: UNIQUE });
}

/** The second release requires a name, trims it, lower-cases the email and defaults the role. */
export function normalize({ name, email, role = "member", visits }: User): User {
  if (name === "") throw new Error("name is empty");
  return { name: name.trim(), ...email && { email: email.toLowerCase() }, role, ...visits && { visits } };
}

export const FIRST_SCHEMA = schemaOf((user: User) => user);
export const SECOND_SCHEMA = schemaOf(normalize);
export const UPGRADES = [(user: User): User => ({ role: "member", ...user })];

/** Every stored index entry as "index value owner", sorted. It does not use the collection's code. */
export async function storedEntries(view: Reader): Promise<string[]> {
  const entries = await view.sub("index/user/", { key: codec.tuple() }).scan({}).toArray();
  return entries.map(({ key: [index, item, primaryKey], value }) =>
    `${index} ${item} ${codec.utf8.decode(primaryKey as Uint8Array | undefined ?? value.subarray(1))}`
  ).sort();
}

/** The entries that a record should have, in the form of `storedEntries()`. */
export function entriesOf(key: string, user: User): string[] {
  return Object.entries({ ...INDEXES, ...UNIQUE })
    .flatMap(([index, extract]) => extract(user) === undefined ? [] : [`${index} ${extract(user)} ${key}`])
    .sort();
}
