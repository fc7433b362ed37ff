// Descriptions of elements, and the one place that turns them into DOM.
//
// Invariant: a string becomes a text node or the value of an attribute, never markup. Only what
// differs from the last description is touched, which keeps focus, selection and scrolling.

const SVG = "http://www.w3.org/2000/svg";

let draw = null;
let isDue = false;

/// Describes an element; `name` may carry classes, as in "p.hint". Among the attributes, `on...`
/// are handlers, `style` is an object, and another `key` makes another element. Children may be
/// nested in arrays; null, undefined and false are left out.
export function h(name, attributes, ...children) {
  const [tag, ...classes] = name.split(".");
  return {
    tag,
    attributes: classes.length > 0 ? { class: classes.join(" "), ...attributes } : attributes ?? {},
    children: children.flat(Infinity).filter((one) => (one ?? false) !== false)
      .map((one) => one.tag ? one : String(one)),
  };
}

/// Keeps the children of `root` as `describe` returns them.
export function mount(root, describe) {
  let shown = [];
  root.replaceChildren();
  draw = () => {
    const { children } = h("div", {}, describe());
    patchChildren(root, shown, children);
    shown = children;
  };
  draw();
}

/// Describes the page again before the next frame. A hidden page has no frames, and costs nothing.
export function redraw() {
  if (!isDue) {
    isDue = true;
    requestAnimationFrame(() => {
      isDue = false;
      draw();
    });
  }
}

function patchChildren(parent, before, after) {
  let node = parent.firstChild;
  after.forEach((wanted, index) => {
    const [old, next] = [before[index], node?.nextSibling];
    if (old === undefined) {
      parent.append(create(parent, wanted));
    } else if (old.tag !== wanted.tag || old.attributes?.key !== wanted.attributes?.key) {
      node.replaceWith(create(parent, wanted));
    } else if (wanted.tag) {
      patch(node, old, wanted);
    } else if (old !== wanted) {
      node.data = wanted;
    }
    node = next;
  });
  before.slice(after.length).forEach(() => parent.lastChild.remove());
}

function create(parent, wanted) {
  if (!wanted.tag) {
    return document.createTextNode(wanted);
  }
  const element = wanted.tag === "svg" || parent.namespaceURI === SVG
    ? document.createElementNS(SVG, wanted.tag) : document.createElement(wanted.tag);
  patch(element, { attributes: {}, children: [] }, wanted);
  return element;
}

function patch(element, old, wanted) {
  for (const name in { ...old.attributes, ...wanted.attributes }) {
    const value = wanted.attributes[name];
    if (value === old.attributes[name] || name === "key") {
      continue;
    } else if (name.startsWith("on")) {
      element[name] = value;
    } else if (name === "value" || name === "selected") {
      // The attribute no longer counts once the field has been edited.
      element[name] = value;
    } else if (name === "style") {
      // The content security policy forbids the attribute.
      Object.assign(element.style, value);
    } else if ((value ?? false) === false) {
      element.removeAttribute(name);
    } else {
      element.setAttribute(name, value);
    }
  }
  patchChildren(element, old.children, wanted.children);
}
