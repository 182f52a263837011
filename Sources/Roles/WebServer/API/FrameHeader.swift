import Base
import Messages
import SiteMessages

/// The HTTP header `Frame`, which describes a picture or its values (docs/reference/pictures.md).
enum FrameHeader {
  /// The names of the window functions, which are those of DICOMweb (PS3.18, section 8.3.5.1.4).
  static let functions: [String: WindowFunction] = [
    "linear": .linear, "linear-exact": .linearExact, "sigmoid": .sigmoid,
  ]
  private static let places: [SpacingPlace: String] = [
    .patient: "patient", .calibrated: "calibrated", .detector: "detector", .film: "film",
    .projection: "projection",
  ]

  static func json(of header: FrameReply, withValues: Bool) -> JSONObject {
    let display = header.display ?? FrameDisplay()
    var json: JSONObject = [
      "width": JSONValue(header.width), "height": JSONValue(header.height),
      "channels": JSONValue(header.channels), "bits": JSONValue(header.bits),
      "display_width": JSONValue(header.displayWidth),
      "display_height": JSONValue(header.displayHeight),
      "frame": JSONValue(header.frameNumber), "frames": JSONValue(header.frames),
      "right": .string(display.right), "down": .string(display.down),
      "frame_milliseconds": thousandth(display.frameMicroseconds),
      "width_millimetres": thousandth(display.widthMicrometres),
      "height_millimetres": thousandth(display.heightMicrometres),
      "magnified": .bool(display.isMagnified),
    ]
    if let layout = display.layout {
      if display.widthMicrometres > 0 {
        json["spacing"] = places[layout.spacingPlace].map(JSONValue.string)
      }
      if !layout.regions.isEmpty { json["regions"] = .array(layout.regions.map(region)) }
      if layout.mosaicTiles > 0 {
        json["mosaic"] = .object([
          "tiles": JSONValue(layout.mosaicTiles), "across": JSONValue(layout.mosaicAcross),
          "down": JSONValue(layout.mosaicDown),
        ])
      }
    }
    if withValues { addGreys(of: display, to: &json) }
    return json
  }

  /// Adds the steps from samples to greys.
  private static func addGreys(of display: FrameDisplay, to json: inout JSONObject) {
    json["slope"] = exact(display.slope)
    json["intercept"] = exact(display.intercept)
    json["window_center"] = exact(display.windowCenter)
    json["window_width"] = exact(display.windowWidth)
    let function = functions.first { $0.value == display.windowFunction }
    json["window_function"] = .string(function?.key ?? "linear-exact")
    json["inverted"] = .bool(display.inverted)
    json["unit"] = display.hounsfield ? "HU" : ""
    json["table"] = .bool(display.isTableOutput)
    if let padding = display.padding {
      json["padding"] = .object([
        "least": exact(padding.least), "greatest": exact(padding.greatest),
        "only_at_ends": .bool(padding.isOnlyAtEnds),
      ])
    }
    if let shutter = display.shutter {
      json["shutter"] = .object([
        "outlines": .array(shutter.outlines.map { coordinates($0.corners) }),
        "circle": coordinates(shutter.circle), "grey": JSONValue(min(shutter.grey, 65_535) >> 8),
      ])
    }
  }

  private static func region(_ region: FrameRegion) -> JSONValue {
    .object([
      "box": coordinates(region.box), "width_millimetres": thousandth(region.widthMicrometres),
      "height_millimetres": thousandth(region.heightMicrometres),
    ])
  }

  private static func thousandth(_ number: UInt32) -> JSONValue { .number(Double(number) / 1000) }

  private static func exact(_ bits: UInt64) -> JSONValue { .number(Double(bitPattern: bits)) }

  private static func coordinates(_ bits: [UInt64]) -> JSONValue {
    .array(bits.map { JSONValue(Double(bitPattern: $0)) })
  }
}
