import Cases
import Messages
import SiteMessages

/// The pictures of a series as a figure, through which sheet.js lets a reader step.
struct PictureStack {
  /// The addresses of the pictures. There is at least one.
  let sources: [String]
  /// The place of the picture that is shown first.
  let start: Int
  let caption: String
  /// What the reader is told if a picture does not load.
  let failure: String
  /// The view of the first picture, and that picture's size with square pixels.
  var kept: (view: KeptView, header: FrameReply)?

  var markup: Markup {
    let zoom: Markup = #"<button class="zoom" hidden></button>"#
    return """
      <figure>
      \(Markup("<figcaption>\(caption)</figcaption>").only(if: !caption.isEmpty))
      <div class="stage">
      <div class="view\(kept?.view.isInverted == true ? " inverted" : "")" \
      data-transform="\(transform ?? "")">
      <img src="\(sources[start])" alt="Medical picture" loading="lazy">\(boxes)
      </div>
      </div>
      <p class="problem" role="alert" hidden>\(failure)</p>
      \(controls.only(if: sources.count > 1))\(zoom.only(if: transform != nil))
      </figure>

      """
  }

  private var controls: Markup {
    let links = sources.enumerated().map { Markup("<a href=\"\($1)\">\($0 + 1)</a>\n") }
    return """
      <div class="controls" hidden>
      <button class="back">Back</button>
      <input type="range" min="0" max="\(sources.count - 1)" value="\(start)" \
      aria-label="Picture" autocomplete="off">
      <button class="next">Next</button>
      <output></output>
      </div>
      <p class="all">\(links)</p>
      """
  }

  private var boxes: Markup {
    guard let (view, header) = kept, !view.boxes.isEmpty else { return "" }
    let outlines = view.boxes.map { "M\($0.x) \($0.y)h\($0.width)v\($0.height)h-\($0.width)z" }
    return """
      <svg viewBox="0 0 \(header.displayWidth) \(header.displayHeight)" role="img" \
      aria-label="Marked places"><path d="\(outlines.joined())"/></svg>
      """
  }

  /// The CSS transform of the square stage that shows the kept tile, zoom and pan, or nil without
  /// them.
  private var transform: String? {
    guard let (view, header) = kept else { return nil }
    let layout = header.display?.layout ?? FrameLayout()
    let hasTile = (1...max(1, layout.mosaicTiles)).contains(view.tile) && layout.mosaicAcross > 0
    guard hasTile || view.magnification != 1 || view.pan != (0, 0) else { return nil }
    let across = hasTile ? layout.mosaicAcross : 1
    let down = hasTile ? max(1, layout.mosaicDown) : 1
    let tile = hasTile ? view.tile - 1 : 0
    // The size of a tile, in hundredths of the stage.
    let side = Double(max(1, header.displayWidth, header.displayHeight)) / 100
    let width = Double(max(1, header.displayWidth)) / Double(across) / side
    let height = Double(max(1, header.displayHeight)) / Double(down) / side
    let x = width * (view.pan.x + Double(across - 1) / 2 - Double(tile % across))
    let y = height * (view.pan.y + Double(down - 1) / 2 - Double(tile / across))
    return "scale(\(100 * view.magnification / max(width, height))) translate(\(x)%, \(y)%)"
  }
}

extension CaseSummary {
  private static let plainModalities = [
    "MR": "MRI", "CR": "X-ray", "DX": "X-ray", "RF": "X-ray", "MG": "Mammography",
    "US": "Ultrasound", "PT": "PET", "NM": "Nuclear medicine", "XA": "Angiography", "OT": "",
  ]

  /// The kind of examination in a word that patients know, or empty.
  var plainModality: String { Self.plainModalities[dicom.modality] ?? dicom.modality }
}

extension [String] {
  /// The texts that are not empty, each once.
  var distinct: [String] {
    var seen: Set = [""]
    return filter { seen.insert($0).inserted }
  }
}
