/// The pixel values of a frame, such as Hounsfield units, for a viewer that itself chooses the
/// range of values to show from black to white (the window). The frame is upright, but its pixels
/// need not be square.
public struct ValueImage: Sendable {
  /// The frame's samples. The measured value of a pixel is sample * `slope` + `intercept`. Stored
  /// integers of up to 16 bits stay exact.
  public internal(set) var image: ShownImage
  public internal(set) var slope = 1.0
  public internal(set) var intercept = 0.0
  /// The range of values that a viewer shows first: the file's own window, or one that suits the
  /// values.
  package internal(set) var window: Window
  /// Whether the smallest value is shown as white.
  public internal(set) var isInverted = false
  public internal(set) var isHounsfield = false
  /// Whether the samples have passed the file's VOI table, and so are no measured values.
  package internal(set) var isTableOutput = false
  package internal(set) var padding: Padding?

  /// A picture that is ready for a screen.
  init(_ image: ShownImage) {
    let white = Double(1 << image.bitsPerSample - 1)
    self.image = image
    window = Window(center: (white + 1) / 2, width: white + 1, function: .linear)
  }
}

/// The values of pixels that do not belong to the picture. They are black in each window.
package struct Padding: Sendable, Equatable {
  package let values: ClosedRange<Double>
  /// Whether the values also occur in tissue, so that only those at the ends of a row are padding.
  package let isOnlyAtEnds: Bool
}
