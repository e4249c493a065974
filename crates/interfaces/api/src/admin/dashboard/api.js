// Requests to the admin API, with the types that its OpenAPI document has for their paths.
// @ts-check

/** @import { paths } from 'admin-api' */

import { ask } from './draw.js';

/**
 * @template Route
 * @typedef {Route extends { responses: { 200: { content: { 'application/json': infer Body } } } } ? Body : unknown} ResponseOf
 */

/**
 * @template Route
 * @typedef {Route extends { parameters: infer All extends object } ? All : never} ParametersOf
 */

/** @type {(template: string, parameters: { path?: Record<string, string>, query?: object }) => string} */
const url = (template, { path = {}, query = {} }) => {
  const search = String(new URLSearchParams(Object.entries(query).filter(([, value]) => value != null)));
  return template.replace(/\{(\w+)\}/g, (_, name) => encodeURIComponent(path[name])) + (search && `?${search}`);
};

/** @type {<P extends keyof paths>(path: P, parameters: ParametersOf<paths[P]['get']>) => Promise<ResponseOf<paths[P]['get']>>} */
export const get = (path, parameters) => ask(url(path, parameters));

/** @type {<P extends keyof paths>(path: P, parameters: ParametersOf<paths[P]['post']>) => Promise<ResponseOf<paths[P]['post']>>} */
export const post = (path, parameters) => ask(url(path, parameters), 'POST');
