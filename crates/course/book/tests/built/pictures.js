// Returns a description of each text that is cut off or covered, in the SVG file that is open.
// The texts get DejaVu first, which is wider than the other usual fonts.
{
  const svg = document.documentElement;
  const texts = [...svg.querySelectorAll('text')];
  for (const text of texts) {
    const isCode = getComputedStyle(text).fontFamily.includes('monospace');
    text.style.fontFamily = isCode ? 'DejaVu Sans Mono' : 'DejaVu Sans';
  }
  const frame = svg.getBoundingClientRect();
  const boxes = texts.map((text) => [text.textContent, text.getBoundingClientRect()]);
  const flaws = [];
  boxes.forEach(([text, box], nth) => {
    const sticksOut = box.left < frame.left || box.right > frame.right || box.bottom > frame.bottom;
    if (sticksOut) flaws.push(`cut off: ${text}`);
    for (const [other, next] of boxes.slice(nth + 1)) {
      const wide = Math.min(box.right, next.right) - Math.max(box.left, next.left);
      const high = Math.min(box.bottom, next.bottom) - Math.max(box.top, next.top);
      // The boxes of two lines touch, although their letters do not.
      if (wide > 0 && high > 5) flaws.push(`overlap: ${text} / ${other}`);
    }
  });
  flaws;
}
