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
  public internal(set) var window: (center: Double, width: Double)
  /// Whether the smallest value is shown as white.
  public internal(set) var isInverted = false
  public internal(set) var isHounsfield = false

  /// A picture that is ready for a screen.
  init(_ image: ShownImage) {
    let white = Double(1 << image.bitsPerSample - 1)
    self.image = image
    window = (white / 2, white)
  }
}

/// The facts that a viewer shows around a frame: the directions in the patient, the size of a pixel
/// and the frame time.
public struct FrameNotes: Sendable, Equatable {
  /// The direction in the patient towards the frame's right edge, such as "L" (PS3.3 C.7.6.1.1.1).
  /// The letters L, R, A, P, H and F mean left, right, anterior, posterior, head and foot. Empty if
  /// it is not known.
  public internal(set) var right = ""
  /// The direction in the patient towards the frame's lower edge, in the letters of ``right``, such
  /// as "PF" for mainly posterior and partly towards the feet. Empty if it is not known.
  public internal(set) var down = ""
  /// The time between the frames of a film (a cine loop); 0 if it is not known.
  public internal(set) var frameMilliseconds = 0.0
  /// The physical width of one pixel as the file stores it, before pixels are made square; 0 if it
  /// is not known.
  public internal(set) var pixelWidthMillimetres = 0.0
  public internal(set) var pixelHeightMillimetres = 0.0
  /// Whether the pixel size is that of a projection, such as a radiograph, without a calibration.
  /// Lengths that are measured in the frame are then larger than in the patient (DICOM PS3.3
  /// 10.7.1).
  public internal(set) var isMagnified = false

  /// Returns the letters that name a direction in the patient.
  ///
  /// - Parameter cosines: the cosines of the direction with the patient's x, y and z axes.
  static func letters(_ cosines: ArraySlice<Double>) -> String {
    // A second letter marks a tilt of more than 15 degrees.
    zip(cosines, [("L", "R"), ("P", "A"), ("H", "F")]).filter { abs($0.0) > 0.26 }
      .sorted { abs($0.0) > abs($1.0) }.map { $0.0 > 0 ? $0.1.0 : $0.1.1 }.joined()
  }
}
