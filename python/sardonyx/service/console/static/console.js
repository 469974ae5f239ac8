// All that htmx does not do.

// A page that returns from the browser's cache may send the same form again on purpose, so it needs new tickets.
addEventListener("pageshow", ({ persisted }) => {
  for (const ticket of persisted ? document.getElementsByName("form_ticket") : []) {
    const nonce = [...crypto.getRandomValues(new Uint8Array(16))].map((byte) => byte.toString(16).padStart(2, "0"));
    ticket.value = ticket.value.replace(/^\w+/, nonce.join(""));
  }
});

// The page that answers a form was fetched by sending that form, so a reload sends it again.
document.getElementById("send-again")?.addEventListener("click", () => location.reload());

// With another stream, the server chooses one of its documents.
document.querySelector("#try #stream")?.addEventListener("input", () => {
  document.getElementById("document").selectedIndex = -1;
});

// An alert's times are local, and its form shows only the fields that count.
(() => {
  const form = document.getElementById("alert");
  if (!form) return;
  const { time_zone: zone, to, address, when, at, quiet_from: from, quiet_until: until } = form.elements;
  const own = Intl.DateTimeFormat().resolvedOptions().timeZone;
  if (!zone.value && [...zone.list.options].some((each) => each.value === own)) zone.value = own;
  const show = () => {
    address.closest(".field").hidden = !to.selectedOptions[0].hasAttribute("data-address");
    at.closest(".field").hidden = when.value !== "daily";
    zone.closest(".field").hidden = when.value !== "daily" && !from.value && !until.value;
  };
  const showSummand = () => {
    const { aggregate, summand } = form.elements;
    if (summand) summand.closest(".field").hidden = aggregate.value === "count";
  };
  form.addEventListener("input", show);
  form.addEventListener("input", showSummand);
  new MutationObserver(showSummand).observe(document.getElementById("what"), { childList: true, subtree: true });
  show();
  showSummand();
  // A rule's documents ask for new menus, and the preview must not cancel that request.
  form.addEventListener("input", (event) => {
    if (event.target.matches("[data-reloads]")) event.target.addEventListener("input", (same) => same.stopPropagation(), { once: true });
  }, true);
  // Enter clicks the first button of a form. After the address, people expect it to save, and after a field's name to use it.
  document.getElementById("show-matches").addEventListener("click", (event) => {
    const part = document.activeElement.closest("#where, .naming");
    if (event.detail || !part) return;
    event.preventDefault();
    event.stopImmediatePropagation();
    (part.id === "where" ? form.elements.do : part.querySelector(".main")).click();
  }, true);
})();

// The live view can pause, and does not grow for ever.
(() => {
  const live = document.getElementById("live");
  const button = document.getElementById("pause");
  if (!live || !button) return;
  const shown = 200;
  const held = [];
  const trim = () => { while (live.children.length > shown) live.lastElementChild.remove(); };
  const label = () => {
    const isPaused = button.getAttribute("aria-pressed") === "true";
    button.textContent = isPaused && held.length ? `Resume (${held.length} new)` : isPaused ? "Resume" : "Pause";
  };
  button.hidden = false;
  button.addEventListener("click", () => {
    const isPaused = button.getAttribute("aria-pressed") === "true";
    button.setAttribute("aria-pressed", String(!isPaused));
    if (isPaused) for (const item of held.splice(0)) live.prepend(item);
    trim();
    label();
  });
  new MutationObserver((changes) => {
    if (button.getAttribute("aria-pressed") === "true") {
      for (const change of changes) {
        for (const node of change.addedNodes) {
          if (node.nodeType === Node.ELEMENT_NODE) { node.remove(); held.push(node); }
        }
      }
      label();
    } else {
      trim();
    }
  }).observe(live, { childList: true });
})();

// The server closes the connection of an oversized upload, and a browser may then not show the reason.
document.getElementById("files")?.addEventListener("change", ({ target }) => {
  const headerBytes = 300;
  const bytes = [...target.files].reduce((sum, file) => sum + file.size + headerBytes, headerBytes);
  const isTooMuch = bytes > Number(target.dataset.limit) || target.files.length > 1000;
  target.setCustomValidity(isTooMuch ? "That is more than one upload takes. Choose fewer files, or put them into a zip archive." : "");
  target.reportValidity();
});
