// The pieces that views are made of. A view's URL is its path in the API, after the #.

import {withQuery} from './api.js';
import {h} from './dom.js';

export const pageSize = 50;

export const href = (path, params) => withQuery('#/' + path, params);

export const link = (text, path, params) => h('a', {href: href(path, params)}, text);

// go opens a view. It reloads the current one, for which a browser sends no event.
export function go(path, params) {
  const before = location.href;
  location.hash = href(path, params);
  if (location.href === before) dispatchEvent(new Event('hashchange'));
}

export const button = (text, onclick, attributes) => h('button', {type: 'button', onclick, ...attributes}, text);

export const danger = (text, onclick) => button(text, onclick, {class: 'danger'});

// linkButton is disabled without a URL. Its id lets it keep the focus in the next view.
export const linkButton = (text, url, id) => h('a.button', url ? {href: url, id} : {role: 'link', 'aria-disabled': 'true'}, text);

export const badge = (text, tone) => h('span.badge', {class: tone}, text);

export function heading(title, crumbs = [], ...actions) {
  document.title = [title, ...crumbs.slice(1).reverse().map((crumb) => crumb.textContent), 'logd'].join(' · ');
  return h('div.heading',
    h('div', crumbs.length > 0 && h('nav.crumbs', {'aria-label': 'Breadcrumbs'}, crumbs), h('h1', title)),
    h('div.row', actions));
}

export const topicCrumbs = (topic) => [link('Topics', 'topics'), link(topic, `topics/${topic}`)];

// tabs takes [id, content, URL] for each.
export const tabs = (label, current, items) => h('nav.tabs', {'aria-label': label},
  items.map(([id, content, url]) => h('a', {id: `tab-${id}`, href: url, 'aria-current': id === current && 'page'}, content)));

// table takes [title, function for the cell, class] for each column. On a phone, each cell shows its title.
export function table(label, rows, keyOf, columns) {
  columns = columns.filter(Boolean);
  return h('div.scroll', {'data-key': label}, h('table', {'aria-label': label},
    h('thead', h('tr', columns.map(([title, , kind]) => h('th', {scope: 'col', class: kind}, title)))),
    h('tbody', rows.map((row) => h('tr', {'data-key': keyOf(row)},
      columns.map(([title, cell, kind]) => h('td', {class: kind, 'data-label': typeof title === 'string' && title}, cell(row))))))));
}

// facts and tiles take [name, value] for each.
export const facts = (pairs) => h('dl.details', pairs.filter(Boolean).map(([name, value]) => h('div', h('dt', name), h('dd', value))));
export const tiles = (pairs) => h('dl.tiles', pairs.filter(Boolean).map(([name, value]) => h('div', h('dt', name), h('dd', value))));

const previousPages = new Map(); // by URL, since the API lists only forwards

// pager links the pages of a list. after is where the next one begins, or false on the last page.
export function pager({path, query}, after) {
  const here = href(path, query), next = after !== false && href(path, {...query, after});
  if (next) previousPages.set(next, here);
  return Boolean(next || query.after) && h('nav.row', {'aria-label': 'Pages', 'data-key': 'pages'},
    linkButton('First', query.after && href(path, {...query, after: null})),
    linkButton('← Previous', previousPages.get(here), 'previous'),
    linkButton('Next →', next, 'next'));
}
