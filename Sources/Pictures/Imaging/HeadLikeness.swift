extension Frame {
  /// How much the frame looks like a section through a head, from 0 to 1, or nil if it shows no
  /// body (docs/design/pixels.md).
  package var headLikeness: Double? {
    let image = standardised.measured
    guard let outline = Outline(image.samples, width: image.width, height: image.height) else {
      return nil
    }
    // A mosaic's tile is smaller than its frame.
    let share = Double(max(image.width, image.height)) / Double(max(width, height))
    let millimetres = max(
      notes.pixelWidthMillimetres * Double(storedWidth),
      notes.pixelHeightMillimetres * Double(storedHeight))
    let pixel = share * millimetres / Double(Outline.side)
    let likeness = HeadSigns(outline, pixelMillimetres: pixel).likeness
    guard likeness < 1, notes.right.isEmpty else { return likeness }
    // Programs that save a volume as pictures often lay the head on its side.
    let turned = Geometry(orientation: 5).upright(image.limited(to: 2 * Outline.side))
    let other = Outline(turned.samples, width: turned.width, height: turned.height)
    return other.map { HeadSigns($0, pixelMillimetres: pixel) }?.isEvident == true ? 1 : likeness
  }
}
