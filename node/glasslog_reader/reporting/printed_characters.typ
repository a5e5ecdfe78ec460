// Find out which characters each choice of font families prints. `fonts.py` queries the result.

#let request = json(bytes(sys.inputs.request))

// With these edges, a text is as tall as its ink.
#set text(top-edge: "bounds", bottom-edge: "bounds", fallback: request.may_fall_back)

#let list-printed(families) = {
  let measure-ink(character) = measure(text(font: families, character)).height
  // No font has this noncharacter, so it shows what a missing glyph looks like.
  let placeholder = measure-ink("\u{10FFFF}")
  request.characters.filter(character => measure-ink(character) not in (0pt, placeholder))
}

#context [#metadata(request.choices.map(list-printed)) <printed>]
