// Shows the values at the pointer in a chart's legend. Arrow keys move along the focused chart.
"use strict";
(() => {
  const announcer = document.createElement("div");
  announcer.className = "unseen";
  announcer.setAttribute("aria-live", "polite");
  let chart = null;
  let index = 0;

  const legendValues = () => [...(chart.closest("section")?.querySelectorAll("[data-chart-value]") ?? [])];
  const pointCount = (figure) => JSON.parse(figure.dataset.chart)[0].length;

  function show(figure, position) {
    if (figure !== chart) reset();
    chart = figure;
    const [times, ...series] = JSON.parse(chart.dataset.chart);
    index = Math.max(0, Math.min(position, times.length - 1));
    legendValues().forEach((value, i) => (value.textContent = series[i][index]));
    const x = (100 * (index + 0.5)) / times.length;
    const cursor = chart.querySelector(".cursor");
    const [line, label] = cursor.children;
    line.setAttribute("x1", `${x}%`);
    line.setAttribute("x2", `${x}%`);
    label.setAttribute("x", `${x}%`);
    label.setAttribute("dx", x > 50 ? -6 : 6);
    label.setAttribute("text-anchor", x > 50 ? "end" : "start");
    label.textContent = times[index];
    cursor.setAttribute("visibility", "visible");
  }

  function reset() {
    if (!chart) return;
    legendValues().forEach((value) => (value.textContent = value.dataset.chartValue));
    chart.querySelector(".cursor").setAttribute("visibility", "hidden");
    chart = null;
  }

  function followPointer(event) {
    const figure = event.target.closest?.("[data-chart]");
    if (!figure) return reset();
    const box = figure.firstElementChild.getBoundingClientRect();
    show(figure, Math.floor(((event.clientX - box.left) / box.width) * pointCount(figure)));
  }

  document.addEventListener("pointermove", followPointer);
  document.addEventListener("pointerdown", followPointer);
  document.addEventListener("keydown", (event) => {
    const figure = event.target;
    if (!figure.matches?.("[data-chart]") || event.altKey || event.metaKey) return;
    if (event.key === "Escape") return reset();
    const from = figure === chart ? index : pointCount(figure);
    const position = { ArrowLeft: from - 1, ArrowRight: from + 1, Home: 0, End: Infinity }[event.key];
    if (position === undefined) return;
    event.preventDefault();
    show(figure, position);
    const parts = [figure.querySelector(".cursor"), ...legendValues().map((value) => value.parentElement)];
    announcer.textContent = parts.map((part) => part.textContent.trim()).join(", ");
  });
  document.addEventListener("focusout", (event) => event.target === chart && reset());
  // A live update redraws the chart.
  document.addEventListener("htmx:after:swap", () => (chart?.isConnected ? show(chart, index) : reset()));
  document.body.append(announcer);
})();
