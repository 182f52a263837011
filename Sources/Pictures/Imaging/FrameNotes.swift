import Dicom

/// The facts that a viewer shows around a frame, or needs to measure and to play it.
package struct FrameNotes: Sendable {
  /// The direction in the patient towards the frame's right edge, such as "L" (PS3.3 C.7.6.1.1.1).
  /// The letters L, R, A, P, H and F mean left, right, anterior, posterior, head and foot. Empty if
  /// it is not known.
  package private(set) var right = ""
  /// The direction in the patient towards the frame's lower edge, in the letters of ``right``, such
  /// as "PF" for mainly posterior and partly towards the feet. Empty if it is not known.
  package private(set) var down = ""
  /// The time until the next frame of a loop; 0 if it is not known.
  package private(set) var frameMilliseconds = 0.0
  package private(set) var calibration = Calibration()
  package private(set) var shutter: DisplayShutter?
  package private(set) var mosaic: TileGrid?
}

extension FrameNotes {
  /// The letters of the positive and the negative direction of the patient's x, y and z axes.
  private static let axes: [[Character]] = [["L", "R"], ["P", "A"], ["H", "F"]]

  /// Creates the notes of a slice.
  init(right: String, down: String, spacing: Calibration.Spacing?) {
    self.right = right
    self.down = down
    calibration = Calibration(ofSlice: spacing)
  }

  /// - Parameter scale: the size of a stored pixel in square ones.
  init(_ attributes: DisplayAttributes, scale: (x: Double, y: Double)) {
    if let letters = Self.letters(attributes) {
      right = letters[0]
      down = letters[1]
    }
    frameMilliseconds = Self.milliseconds(attributes) ?? 0
    calibration = Calibration(attributes)
    shutter = Shutter(attributes.holder(of: Shutter.shapeTag), of: attributes.object)
      .flatMap { DisplayShutter($0, scale: scale) }
    // No scanner writes several mosaics into a file, and each would multiply the viewer's slices.
    if attributes.object.integer(DicomTag(0x0028, 0x0008, .is)) ?? 1 <= 1 {
      mosaic = TileGrid(attributes.object)
    }
  }

  /// Returns the letters for the right and the lower edge.
  private static func letters(_ attributes: DisplayAttributes) -> [String]? {
    // The letters of animals look alike and mean other things: R is rostral.
    guard attributes.string(DicomTag(0x0010, 0x2210, .cs)) != "QUADRUPED" else { return nil }
    let stated = (attributes.string(DicomTag(0x0020, 0x0020, .cs)) ?? "")
      .split { $0 == "\\" || $0 == " " }.map { String($0.prefix(3)) }
    let cosines = attributes.numbers(DicomTag(0x0020, 0x0037, .ds))
    let computed = cosines.count == 6 ? [cosines[..<3], cosines[3...]].map(letters(of:)) : []
    // The cosines of a radiograph may describe its detector. The letters of a slice may be those
    // of the series from which it was reformatted.
    let isRadiograph = attributes.isProjection || attributes.family == 7
    return (isRadiograph ? [stated, computed] : [computed, stated]).first { pair in
      pair.count == 2 && pair[0] != pair[1]
        && pair.allSatisfy { !$0.isEmpty && $0.allSatisfy(axes.joined().contains) }
    }
  }

  /// Returns the letters that name a direction in the patient.
  ///
  /// - Parameter cosines: the cosines of the direction with the patient's x, y and z axes.
  private static func letters(of cosines: ArraySlice<Double>) -> String {
    // A second letter marks a tilt of more than 15 degrees.
    let tilted = zip(cosines, axes).filter { abs($0.0) > 0.26 }.sorted { abs($0.0) > abs($1.0) }
    return String(tilted.map { $0.1[$0.0 > 0 ? 0 : 1] })
  }

  /// Returns the first time between frames that the file states (PS3.3 C.7.6.5).
  private static func milliseconds(_ attributes: DisplayAttributes) -> Double? {
    func number(_ group: UInt16, _ element: UInt16) -> Double? {
      attributes.numbers(DicomTag(group, element, .ds)).first.flatMap { $0 > 0 ? $0 : nil }
    }
    // Each entry of Frame Time Vector is the time since the frame before.
    let vector = attributes.object.text(DicomTag(0x0018, 0x1065, .ds)).split(separator: "\\")
    let entry = vector.prefix(attributes.frame + 2).last.flatMap { Double($0.filter { $0 != " " }) }
    // Recommended Display Frame Rate, or else Cine Rate.
    let rate = number(0x0008, 0x2144) ?? number(0x0018, 0x0040)
    // The pictures of a cine MR share one heart beat: Nominal Interval, Cardiac Number of Images.
    let phase = number(0x0018, 0x1062).flatMap { beat in
      number(0x0018, 0x1090).flatMap { $0 > 1 ? beat / $0 : nil }
    }
    let times = [
      entry, number(0x0018, 0x1063), interval(attributes), rate.map { 1000 / $0 }, phase,
    ]
    return times.compactMap { $0 }.first { $0 > 0 && $0.isFinite }
  }

  /// Returns the milliseconds between the Frame Reference DateTimes of an enhanced loop.
  private static func interval(_ attributes: DisplayAttributes) -> Double? {
    guard attributes.isProjection || attributes.modality == "US" else { return nil }
    let groups = attributes.object.items(.frameGroups).prefix(attributes.frame + 2).suffix(2)
    let seconds = groups.compactMap { group -> Double? in
      let content = group.items(DicomTag(0x0020, 0x9111, .sq)).first
      guard let time = content?.string(DicomTag(0x0018, 0x9151, .dt))?.dropFirst(10),
        let minutes = Double(time.prefix(2)),
        let seconds = Double(time.dropFirst(2).prefix { $0 != "+" && $0 != "-" })
      else { return nil }
      return 60 * minutes + seconds
    }
    guard seconds.count == 2 else { return nil }
    // The hour may have changed between the frames.
    let interval = (seconds[1] - seconds[0] + 3600).truncatingRemainder(dividingBy: 3600)
    return interval < 60 ? 1000 * interval : nil
  }
}
