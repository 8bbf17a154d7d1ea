// A minimal virtual DOM. Rendering reuses unchanged nodes, which preserves focus, selection and
// scroll positions. Strings are always rendered as text, never as markup.

const SVG = "http://www.w3.org/2000/svg";

/// Describes an element. Properties that start with `on` are event handlers. `key` identifies the
/// element when it moves. `own` is called once with the DOM node and then manages its content.
export function h(tag, properties, ...children) {
  const { key, own, ...rest } = properties ?? {};
  return { tag, key, own, properties: rest, children };
}

/// Describes a button. The key keeps another button from taking its place under the focus.
/// `object` distinguishes the buttons of a list for a screen reader.
export function button(label, onclick, kind, object) {
  const name = object && `${label}: ${object}`;

  return h("button", { key: label, type: "button", class: kind, "aria-label": name, onclick },
    label);
}

/// Updates the children of `parent` to match `children`.
export function render(parent, children) {
  const isShown = (child) => Boolean(child) || child === 0;
  const shown = [children].flat(Infinity).filter(isShown);
  const keys = new Set(shown.map((child) => child.key));
  const kept = new Map();
  for (const node of Array.from(parent.childNodes)) {
    if (keys.has(node.ourKey)) {
      kept.set(node.ourKey, node);
    } else {
      // Remove it first so that its siblings need not move, which would reset their scroll.
      node.remove();
    }
  }
  let index = 0;
  for (const child of shown) {
    const present = parent.childNodes[index] ?? null;
    const node = typeof child === "object"
      ? element(parent, child, child.key === undefined ? present : kept.get(child.key))
      : text(String(child), present);
    if (node !== present) {
      parent.insertBefore(node, present);
    }
    index += 1;
  }
  while (parent.childNodes.length > index) {
    parent.lastChild.remove();
  }
}

function text(data, present) {
  if (present?.nodeType !== Node.TEXT_NODE) {
    return document.createTextNode(data);
  }
  if (present.data !== data) {
    present.data = data;
  }
  return present;
}

function element(parent, child, found) {
  let node = found;
  if (found?.ourTag !== child.tag || found.ourKey !== child.key) {
    const isDrawing = child.tag === "svg" || parent.namespaceURI === SVG;
    node = document.createElementNS(isDrawing ? SVG : parent.namespaceURI, child.tag);
    node.ourTag = child.tag;
    node.ourKey = child.key;
    node.ours = {};
    child.own?.(node);
  }
  for (const name of Object.keys(node.ours)) {
    if (!(name in child.properties)) {
      set(node, name, null);
    }
  }
  for (const [name, value] of Object.entries(child.properties)) {
    if (node.ours[name] !== value) {
      set(node, name, value);
    }
  }
  node.ours = child.properties;
  if (!child.own) {
    (node.hasAttribute("data-follows") ? renderAtEnd : render)(node, child.children);
  }
  return node;
}

/// Renders, and keeps the view at the bottom if it was already there.
function renderAtEnd(node, children) {
  const isAtEnd = node.scrollHeight - node.scrollTop - node.clientHeight < 4;
  render(node, children);
  if (isAtEnd) {
    // A new node has no height until its parent has inserted it.
    queueMicrotask(() => node.scrollTo(0, node.scrollHeight));
  }
}

function set(node, name, value) {
  if (name.startsWith("on")) {
    node[name] = value;
  } else if (value === null || value === undefined || value === false) {
    node.removeAttribute(name);
  } else {
    node.setAttribute(name, value === true ? "" : value);
  }
}
