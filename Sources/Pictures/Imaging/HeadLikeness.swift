import Dicom

extension Frame {
  /// How much the frame looks like a section through a head, from 0 to 1, or nil if it shows no
  /// body (docs/use/review.md#the-check-of-pixels).
  package var headLikeness: Double? {
    let image = standardised.measured
    guard let outline = Outline(image.samples, width: image.width, height: image.height) else {
      return nil
    }
    // A mosaic's tile is smaller than its frame.
    let share = Double(max(image.width, image.height)) / Double(max(width, height))
    let spacing = attributes?.statedSpacing ?? [0, 0]
    let millimetres = max(spacing[1] * Double(storedWidth), spacing[0] * Double(storedHeight))
    let pixel = share * millimetres / Double(Outline.side)
    let likeness = HeadSigns(outline, pixelMillimetres: pixel).likeness
    guard likeness < 1, attributes?.statesOrientation != true else { return likeness }
    // Programs that save a volume as pictures often lay the head on its side.
    let turned = Geometry(orientation: 5).upright(image.limited(to: 2 * Outline.side))
    let other = Outline(turned.samples, width: turned.width, height: turned.height)
    return other.map { HeadSigns($0, pixelMillimetres: pixel) }?.isEvident == true ? 1 : likeness
  }
}

/// What the check of pixels reads. Its results are stored, so it does not use the stricter rules of
/// ``FrameNotes``.
extension DisplayAttributes {
  /// The height and the width of a pixel by the first attribute that has them.
  fileprivate var statedSpacing: [Double]? {
    let sizes = Self.spacings.prefix(3).map(numbers)
    let first = sizes.firstIndex { $0.count == 2 && $0[0] > 0 && $0[1] > 0 }
    // A screen shot may keep the spacing of the picture that it shows at another scale.
    return first.flatMap { $0 == 0 && family == 7 ? nil : sizes[$0] }
  }

  fileprivate var statesOrientation: Bool {
    let letters = object.string(DicomTag(0x0020, 0x0020, .cs)) ?? ""
    let cosines = numbers(DicomTag(0x0020, 0x0037, .ds))
    return letters.split { $0 == "\\" || $0 == " " }.count == 2
      || cosines.count == 6 && cosines[..<3].contains { abs($0) > 0.26 }
  }
}
