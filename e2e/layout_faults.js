// Lists what makes the rows of a list hard to read: broken words, text on other text or outside its row, and height.
() => {
  const MAX_HEIGHT = 100;
  const WORD = /[\p{L}\p{N}]+/gu;
  const faults = [];

  // Each word that is not cut off by an ellipsis, with one box for each of its lines.
  function* findWords(row) {
    const texts = document.createTreeWalker(row, NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) {
      const text = texts.currentNode;
      if (!text.parentElement.checkVisibility() || text.parentElement.closest(".unseen")) continue;
      const clip = text.parentElement.closest(".clip, .clamp")?.getBoundingClientRect();
      for (const { 0: word, index } of text.data.matchAll(WORD)) {
        const range = new Range();
        range.setStart(text, index);
        range.setEnd(text, index + word.length);
        const boxes = [...range.getClientRects()].filter((box) => box.width);
        if (boxes.length && (!clip || boxes.every((box) => isInside(box, clip)))) yield { word, boxes };
      }
    }
  }

  function isInside(box, outer) {
    return box.left > outer.left - 1 && box.right < outer.right + 1 && box.bottom < outer.bottom + 1;
  }

  function overlaps(a, b) {
    const width = Math.min(a.right, b.right) - Math.max(a.left, b.left);
    const height = Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top);
    return width > 2 && height > 2;
  }

  for (const row of document.querySelectorAll("main tbody tr, main .incident")) {
    const outer = row.getBoundingClientRect();
    if (outer.height > MAX_HEIGHT) faults.push(`${row.id} is ${Math.round(outer.height)} px tall`);
    for (const { parentElement: parent } of row.querySelectorAll("wbr")) {
      if (/flex|grid/.test(getComputedStyle(parent).display)) faults.push(`Firefox splits "${parent.innerText}"`);
    }
    const words = [...findWords(row)];
    for (const [index, { word, boxes }] of words.entries()) {
      if (boxes.at(-1).top > boxes[0].top + 1) faults.push(`"${word}" is broken`);
      if (!isInside(boxes[0], outer)) faults.push(`"${word}" is outside its row`);
      const covered = words.slice(0, index).find((other) => overlaps(other.boxes[0], boxes[0]));
      if (covered) faults.push(`"${word}" covers "${covered.word}"`);
    }
  }
  return faults;
}
