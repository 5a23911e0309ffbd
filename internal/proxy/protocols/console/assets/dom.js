// Builds and updates elements. Strings always become text: the page's policy lets no script parse HTML.

const svgTags = new Set(['svg', 'polyline', 'polygon']);

const isPresent = (value) => value !== false && value != null;

const nodesOf = (children) => children.flat(Infinity).filter((child) => isPresent(child) && child !== '')
  .map((child) => child instanceof Node ? child : new Text(child));

// h returns an element: h('a.button', {href}, 'Next'). The attributes are optional. It drops what is false or null.
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split('.');
  const element = svgTags.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) element[name] = value;
    else if (isPresent(value)) element.setAttribute(name, value === true ? '' : value);
  }
  element.classList.add(...classes);
  for (const node of nodesOf(children)) element.append(node);
  return element;
}

// Elements of one identity can stand for each other. A row's data-key keeps the focus from slipping to another row.
const identity = (node) => `${node.nodeName} ${node.dataset?.key}`;

// patch gives parent these children. It reuses elements, so that a refresh keeps the focus and the selected text.
// Of handlers it copies only onclick, so forms belong outside.
export function patch(parent, ...children) {
  const unused = [...parent.childNodes];
  const nodes = nodesOf(children).map((wanted) => {
    const at = unused.findIndex((node) => identity(node) === identity(wanted));
    return at < 0 ? wanted : update(unused.splice(at, 1)[0], wanted);
  });
  for (const node of unused) node.remove();
  nodes.forEach((node, i) => {
    if (parent.childNodes[i] !== node) parent.insertBefore(node, parent.childNodes[i] ?? null);
  });
}

function update(node, wanted) {
  if (node instanceof Text) {
    if (node.data !== wanted.data) node.data = wanted.data;
    return node;
  }
  for (const name of node.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const {name, value} of wanted.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  node.onclick = wanted.onclick;
  if (node.type === 'checkbox') node.checked = wanted.checked;
  patch(node, [...wanted.childNodes]);
  return node;
}
