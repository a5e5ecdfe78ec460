// The layout of a PDF report (G13). `pdf.py` passes the blocks of `blocks.py` as JSON.
//
// The report's text is untrusted. It stays a string, which Typst prints literally: never pass it to `eval`.
// Import no package, because Typst would download it.

#let report = json(bytes(sys.inputs.report))
#let theme = json(bytes(sys.inputs.theme))
#let colour(name) = rgb(theme.colours.at(name))
#let tone-colour(tone, part) = rgb(theme.tones.at(tone).at(part))

#let margin = (x: 17mm, top: 15mm, bottom: 19mm)
#let full-width = 210mm - 2 * margin.x
#let full-height = 297mm - margin.top - margin.bottom
#let hairline = 0.2mm + colour("line")
#let dashes = (1.3mm, 0.9mm)

// --- text ---

// A style's font, and the space around it outside a panel.
#let style(size, weight: "regular", ink: "ink", above: 0mm, below: 1.5mm) = (
  size: size,
  weight: weight,
  fill: colour(ink),
  above: above,
  below: below,
)
#let styles = (
  title: style(12pt, weight: "bold", below: 0.2mm),
  name: style(16pt, weight: "bold", above: 2mm, below: 2mm),
  heading: style(11.5pt, weight: "bold", above: 3mm, below: 1.2mm),
  subheading: style(9pt, weight: "bold", above: 2.7mm, below: 0.8mm),
  value: style(10.5pt, weight: "bold"),
  strong: style(9.5pt, weight: "bold"),
  label: style(7.5pt, weight: "bold", ink: "soft"),
  plain: style(9pt),
  small: style(8.2pt, below: 0.6mm),
  note: style(7.5pt, ink: "soft", below: 2mm),
  reply: style(9pt, below: 0.6mm),
)

// A line may break before an ideograph, and before any kana but a small one.
#let breakable-letter = "[\\p{Ideographic}ぁ-ゖァ-ヺ--ぁぃぅぇぉっゃゅょゎゕゖァィゥェォッャュョヮヵヶ]"
// A line may not break after opening punctuation or before closing punctuation, even at a space.
#let clinging-punctuation = "[\\p{Ps}\\p{Pi}\"'] +| +[\\p{P}--\\p{Ps}\\p{Pi}]"
// A word, in the sense of text in which Unicode may allow no line break.
#let unbreakable = regex("(?:" + clinging-punctuation + "|[^ " + breakable-letter + "]){2,}")

// Typst lets a word that is wider than its column run over its neighbours, so allow breaks inside such a word.
#let break-long-words(string, look, width) = {
  let start = 0
  for word in string.matches(unbreakable) {
    let letters = word.text.clusters()
    let is-ascii = letters.len() == word.text.len()
    // No letter is wider than this. The widest are Arabic ligatures of whole phrases.
    let letter-width = look.size * if is-ascii { 1.2 } else { 12 }
    if letters.len() * letter-width < width {
      continue
    }
    if measure(text(size: look.size, weight: look.weight, word.text)).width <= width {
      continue
    }

    // Each piece costs time and memory, but short pieces fill the lines better.
    let piece-letters = calc.max(1, calc.floor(width / calc.max(letter-width, 6 * look.size)))
    string.slice(start, word.start)
    // Unlike a zero-width space, an empty box adds nothing to a digest that is copied from the PDF.
    letters.chunks(piece-letters).map(array.join).join(box())
    start = word.end
  }
  string.slice(start)
}

#let paragraph-letters-max = 10000

#let paragraph(string, look, width) = {
  let direction = if string in report.right_to_left { rtl } else { ltr }
  set text(size: look.size, weight: look.weight, fill: look.fill, dir: direction)
  // The time to set a paragraph grows with the square of its pieces, and one line of a reply may have a megabyte.
  let parts = (string,)
  if string.len() > paragraph-letters-max {
    parts = string.clusters().chunks(paragraph-letters-max).map(array.join)
  }
  block(width: width, for part in parts {
    par(break-long-words(part, look, width))
  })
}

#let draw-text(item, width, is-inside: false) = {
  let look = styles.at(item.style)
  if item.tone != "plain" {
    look.fill = tone-colour(item.tone, "ink")
  }
  let body = paragraph(item.text, look, width)
  if is-inside {
    return block(below: 0.5mm, body)
  }
  // Bold text is a heading, which stays with what follows it.
  block(above: look.above, below: look.below, sticky: look.weight == "bold", body)
}

#let draw-bullets(bullets, width) = {
  let look = style(8.5pt)
  let items = bullets.items.map(item => paragraph(item, look, width - 4mm))
  set text(size: look.size)
  block(below: 1.5mm, list(marker: "•", body-indent: 2.2mm, spacing: 0.7mm, ..items))
}

// --- tables ---

#let draw-table(item, width) = {
  let padding = (x: 1mm, y: 0.8mm)
  let columns = item.widths.map(share => width * share / item.widths.sum())
  let draw-row(cells, look) = {
    cells.zip(columns).map(((cell, column)) => paragraph(cell, look, column - 2 * padding.x))
  }
  let header = ()
  if item.heads != () {
    let cells = draw-row(item.heads, style(7.5pt, weight: "bold"))
    header.push(table.header(..cells.map(table.cell.with(fill: colour("tint")))))
  }
  let cells = ()
  for row in item.rows {
    // A short row stays on one page. A long one may be taller than a page.
    let is-long = row.any(cell => cell.len() > 300)
    cells += draw-row(row, style(7.5pt)).map(table.cell.with(breakable: is-long))
  }

  draw-text((text: item.caption, style: "subheading", tone: "plain"), width)
  block(below: 2.5mm, table(columns: columns, inset: padding, stroke: (x: none, y: hairline), ..header, ..cells))
}

#let draw-facts(facts, width) = context {
  let label-width = 24mm
  let gap = 1.3mm
  let draw-paragraphs(paragraphs, size) = {
    stack(spacing: gap, ..paragraphs.map(string => paragraph(string, style(size), width - label-width)))
  }
  let rows = facts.rows.map(((label, paragraphs)) => (label: label, paragraphs: paragraphs, size: 9.5pt))
  let measure-row(row) = measure(draw-paragraphs(row.paragraphs, row.size)).height + 2 * gap
  let note = paragraph(facts.note, styles.plain, width)

  // The tallest row shrinks first, so that rivals' long statements do not make the other rows hard to read.
  // If even the smallest font does not fit this page, the rows continue on the next.
  let room = margin.top + full-height - here().position().y - gap - measure(note).height
  while rows.map(measure-row).sum(default: 0pt) > room {
    let reducible = range(rows.len()).filter(place => rows.at(place).size > 5.5pt)
    if reducible == () {
      break
    }
    let tallest = reducible.sorted(key: place => measure-row(rows.at(place))).last()
    rows.at(tallest).size -= 1pt
  }

  let label-look = style(8.5pt, weight: "bold", ink: "soft")
  let cells = rows.map(row => (
    paragraph(row.label, label-look, label-width),
    draw-paragraphs(row.paragraphs, row.size),
  ))
  table(columns: (label-width, 1fr), inset: (x: 0mm, y: gap), stroke: (x: none, y: hairline), ..cells.flatten())
  block(above: gap, below: 1.5mm, note)
}

// --- panels ---

#let frame(tone, is-dashed) = (
  fill: tone-colour(tone, "fill"),
  stroke: (paint: tone-colour(tone, "line"), thickness: 0.2mm, dash: if is-dashed { dashes }),
  radius: 1.6mm,
)

// Draw panels side by side. They stay on one page if a page can hold them.
#let draw-panels(panels, width) = {
  let gap = 2.4mm
  let padding = 2.4mm
  let panel-width = (width + gap) / panels.len() - gap
  let draw-panel(panel, height: auto) = {
    let border = frame(panel.tone, panel.tone == "missing") + (inset: (x: padding, y: 0.8 * padding))
    if panel.is_bar {
      border = (stroke: (left: 0.8mm + tone-colour(panel.tone, "line")), inset: (x: padding))
    }
    block(width: panel-width, height: height, ..border, for item in panel.blocks {
      if item.kind == "Row" {
        draw-panels(item.panels, panel-width - 2 * padding)
      } else {
        draw-text(item, panel-width - 2 * padding, is-inside: true)
      }
    })
  }

  let height = calc.max(..panels.map(panel => measure(draw-panel(panel)).height))
  let is-too-tall = height > full-height - 24mm
  let cells = panels.map(draw-panel.with(height: if is-too-tall { auto } else { height }))
  block(above: 0.8mm, below: gap, breakable: is-too-tall, grid(columns: panels.len(), gutter: gap, ..cells))
}

// --- drawings ---

#let draw-graph(drawing, width) = {
  let graph = drawing.layout
  let pixel = calc.min(1in / 96, width / graph.width, (full-height - 38mm) / graph.height)
  let point((x, y)) = (x * pixel, y * pixel)

  let draw-line(line, room: width, fill: none) = {
    let pixels = if line.is_name { theme.name_size } else { theme.small_size }
    let font = (fill: colour("soft"))
    if line.is_name {
      font = (fill: colour("ink"), weight: "bold")
    }
    let direction = if line.text in report.right_to_left { rtl } else { ltr }
    // The built-in font is wider than a screen's.
    let size = 0.94 * pixels * pixel
    // The layout only estimates widths, so shrink a line of unusually wide letters.
    size *= room / calc.max(room, measure(text(size: size, ..font, line.text)).width)
    let words = text(size: size, top-edge: 0.85em, bottom-edge: -0.2em, dir: direction, ..font, line.text)
    let line-width = measure(words).width
    let left = line.x * pixel
    if line.is_centred {
      left -= line-width / 2
    }
    place(dx: left, dy: (line.y - 0.8 * pixels) * pixel, block(width: line-width, fill: fill, words))
  }

  let draw-arrow(arrow) = {
    let stroke = (paint: colour("soft"), thickness: 0.3mm, dash: if arrow.head == () { dashes })
    for (start, ..controls) in arrow.curves {
      place(curve(stroke: stroke, curve.move(point(start)), curve.cubic(..controls.map(point))))
    }
    if arrow.head != () {
      let (start, ..corners) = arrow.head.map(point)
      place(curve(stroke: stroke, curve.move(start), ..corners.map(curve.line)))
    }
  }

  let picture = block(width: graph.width * pixel, height: graph.height * pixel, breakable: false, {
    graph.arrows.map(draw-arrow).join()
    for node in graph.boxes {
      let border = frame(node.tone, node.tone in theme.dashed_tones)
      let shape = rect(width: node.width * pixel, height: node.height * pixel, ..border)
      place(dx: node.x * pixel, dy: node.y * pixel, shape)
      node.lines.map(draw-line.with(room: (node.width - 10) * pixel)).join()
    }
    for arrow in graph.arrows {
      arrow.label.map(draw-line.with(fill: colour("paper"))).join()
    }
  })
  draw-text(drawing.heading, width)
  block(below: 1mm, breakable: false, pad(left: (width - graph.width * pixel) / 2, picture))
}

// --- the document ---

#let drawers = (
  Text: draw-text,
  Bullets: draw-bullets,
  Table: draw-table,
  Facts: draw-facts,
  Panel: (panel, width) => draw-panels((panel,), width),
  Row: (row, width) => draw-panels(row.panels, width),
  Drawing: draw-graph,
)
#let draw-blocks(blocks) = for item in blocks {
  context drawers.at(item.kind)(item, full-width)
}

#let footer = context {
  set align(center)
  set text(size: 7pt, fill: colour("soft"))
  report.footer
  linebreak()
  report.reference + " · page " + str(here().page())
}

#set document(title: report.title)
#set page(paper: "a4", margin: margin, footer: footer, footer-descent: 4mm)
// Fixed edges give every script the same line height. Without ligatures, names and digests show each of their letters.
#set text(font: report.families, lang: "en", size: 9pt, fill: colour("ink"), top-edge: 1em, bottom-edge: -0.33em)
#set text(ligatures: false, overhang: false, cjk-latin-spacing: none)
#set par(leading: 0pt, spacing: 0pt)
#set block(spacing: 0pt)
#show heading: set text(size: styles.heading.size)
#show heading: it => block(
  width: 100%,
  above: 4.5mm,
  below: 2.2mm,
  inset: (bottom: 0.8mm),
  stroke: (bottom: hairline),
  sticky: true,
  it.body,
)
#set outline.entry(fill: line(length: 100%, stroke: (paint: colour("soft"), thickness: 0.2mm, dash: "loosely-dotted")))
#show outline.entry: set block(above: 1mm)

#pdf.attach(
  "report.json",
  bytes(sys.inputs.attachment),
  description: "The report as data",
  mime-type: "application/json",
)

// The summary has a bookmark, but no visible heading.
#{
  show heading: none
  heading(outlined: false, bookmarked: true, report.summary_title)
}
#draw-blocks(report.summary)
#metadata(none) <summary-end>

// A summary that overflows its page needs no page break.
#context if locate(<summary-end>).page() == 1 {
  pagebreak(weak: true)
}
#block(breakable: false, above: 4.5mm, {
  heading(outlined: false, bookmarked: true, report.contents_title)
  outline(title: none)
})

#for section in report.sections {
  if section.begins_page {
    pagebreak(weak: true)
  }
  heading(section.title)
  draw-blocks(section.blocks)
}
