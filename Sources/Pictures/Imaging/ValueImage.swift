/// The values of a frame, for a viewer that applies windows itself. It is upright, and its pixels
/// may be oblong.
public struct ValueImage: Sendable {
  /// value = sample * slope + intercept. Stored integers of up to 16 bits stay exact.
  public internal(set) var image: ShownImage
  public internal(set) var slope = 1.0
  public internal(set) var intercept = 0.0
  /// That of the file, or one that suits the values.
  public internal(set) var window: (center: Double, width: Double)
  /// The smallest value is white.
  public internal(set) var isInverted = false
  public internal(set) var isHounsfield = false

  /// A picture that is ready for a screen.
  init(_ image: ShownImage) {
    let white = Double(1 << image.bitsPerSample - 1)
    (self.image, window) = (image, (white / 2, white))
  }
}

/// What a viewer writes around a frame.
public struct FrameNotes: Sendable, Equatable {
  /// The directions in the patient towards the right and the lower edge, such as "L" and "PF"
  /// (PS3.3 C.7.6.1.1.1). Empty if they are not known.
  public internal(set) var right = ""
  public internal(set) var down = ""
  /// The time between the frames of a film; 0 if it is not known.
  public internal(set) var frameMilliseconds = 0.0
  /// The size of a stored pixel; 0 if it is not known.
  public internal(set) var pixelWidthMillimetres = 0.0
  public internal(set) var pixelHeightMillimetres = 0.0
  /// Whether that size is one of a projection without a calibration (PS3.3 10.7.1).
  public internal(set) var isMagnified = false

  /// - Parameter cosines: of one direction with the patient's x, y and z axes.
  static func letters(_ cosines: ArraySlice<Double>) -> String {
    // A second letter marks a tilt of more than 15 degrees.
    zip(cosines, [("L", "R"), ("P", "A"), ("H", "F")]).filter { abs($0.0) > 0.26 }
      .sorted { abs($0.0) > abs($1.0) }.map { $0.0 > 0 ? $0.1.0 : $0.1.1 }.joined()
  }
}
