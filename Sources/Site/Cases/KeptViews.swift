import Base
import Messages
import RPC
import SiteMessages

/// The view that an entry of a list keeps, with its rules and its JSON form.
extension KeptView {
  package static let maximumBoxes = 32
  private static let keys = ["window", "inverted", "zoom", "x", "y", "tile", "boxes"]

  /// The window, or nil for that of the file.
  package var window: (center: Double, width: Double)? {
    windowWidth == 0 ? nil : (Double(bitPattern: windowCenter), Double(bitPattern: windowWidth))
  }

  package var magnification: Double { zoom == 0 ? 1 : Double(bitPattern: zoom) }
  /// How far the picture is moved, in shares of its width and its height.
  package var pan: (x: Double, y: Double) { (Double(bitPattern: x), Double(bitPattern: y)) }

  /// Why no viewer can show this view, or nil.
  package var fault: String? {
    if let window, !(window.center.isFinite && window.width.isFinite && window.width > 0) {
      return "the window of a view needs a centre, and a width above 0"
    }
    guard (0.1...100).contains(magnification) else { return "the zoom of a view is 0.1 to 100" }
    guard abs(pan.x) <= 100, abs(pan.y) <= 100 else { return "x and y of a view are -100 to 100" }
    guard tile <= 1024 else { return "the tile of a view is 0 to 1023" }
    guard boxes.count <= Self.maximumBoxes, boxes.allSatisfy({ $0.width > 0 && $0.height > 0 })
    else { return "a view has at most \(Self.maximumBoxes) boxes, and none is empty" }
    return nil
  }

  package var json: JSONObject {
    var json: JSONObject = [
      "window": window.map { .array([.number($0.center), .number($0.width)]) } ?? .null,
      "inverted": .bool(isInverted), "zoom": .number(magnification), "x": .number(pan.x),
      "y": .number(pan.y),
      "boxes": .array(boxes.map { .array([$0.x, $0.y, $0.width, $0.height].map(JSONValue.init)) }),
    ]
    if tile > 0 { json["tile"] = JSONValue(tile - 1) }
    return json
  }

  /// Parses the ``json`` of a view. Each key is optional.
  package init(json value: JSONValue) throws(RPCError) {
    func invalid(_ text: String) -> RPCError { RPCError(.invalidArgument, text) }
    func number(_ value: JSONValue?, _ key: String) throws(RPCError) -> Double {
      switch value {
      case .integer(let whole): return Double(whole)
      case .number(let number): return number
      default: throw invalid("'\(key)' of a view needs a number")
      }
    }
    guard case .object(let json) = value, json.keys.allSatisfy(Self.keys.contains) else {
      throw invalid("a view is an object with \(Self.keys.joined(separator: ", "))")
    }
    self.init()
    if let window = json["window"], window != .null {
      guard case .array(let parts) = window, parts.count == 2, try number(parts[1], "window") > 0
      else { throw invalid("'window' of a view must be [center, width], with a width above 0") }
      windowCenter = try number(parts[0], "window").bitPattern
      windowWidth = try number(parts[1], "window").bitPattern
    }
    guard case .bool(let inverted) = json["inverted"] ?? false,
      case .array(let given) = json["boxes"] ?? .array([])
    else { throw invalid("'inverted' of a view must be true or false, and 'boxes' a list") }
    isInverted = inverted
    let factor = try number(json["zoom"] ?? 1, "zoom")
    // The bits of 0 would mean a fitted picture.
    zoom = factor == 1 ? 0 : max(factor, .leastNormalMagnitude).bitPattern
    x = try number(json["x"] ?? 0, "x").bitPattern
    y = try number(json["y"] ?? 0, "y").bitPattern
    if let stated = json["tile"] { tile = UInt32(exactly: try number(stated, "tile") + 1) ?? .max }
    boxes = given.compactMap { PictureRegion(text: $0.text) }
    guard boxes.count == given.count else {
      throw invalid("each box of a view must be [x, y, width, height] in pixels")
    }
    if let fault { throw invalid(fault) }
  }
}

extension CaseListEntry {
  /// Returns what a list stores for this entry of a change.
  ///
  /// - Parameter old: the list's entry for the same file.
  package func replacing(_ old: CaseListEntry?) -> CaseListEntry {
    var entry = self
    // A new note must not cost the view.
    if view == nil, let old, old.view != nil, [0, old.frameNumber].contains(frameNumber) {
      entry.frameNumber = old.frameNumber
      entry.view = old.view
    }
    if entry.view == KeptView() { entry.view = nil }
    return entry
  }
}

extension CaseList {
  /// Puts the entries of these files into this order. All other entries keep their places.
  package mutating func arrange(_ files: [[UInt8]]) throws(RPCError) {
    let places = Dictionary(entries.enumerated().map { ($1.fileID, $0) }) { $1 }
    let moved = files.compactMap { places[$0] }
    guard Set(moved).count == files.count else {
      throw RPCError(.invalidArgument, "an order must name files of the list, and each only once")
    }
    let before = entries
    for (place, former) in zip(moved.sorted(), moved) { entries[place] = before[former] }
  }
}
