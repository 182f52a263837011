import Dicom

/// Removes from a DICOM picture what says nothing about the anatomy: the area behind a shutter, the
/// grid of a mosaic, and how the patient lay in the scanner (docs/formats/descriptor.md).
struct StandardView: Sendable {
  private let shutter: Shutter?
  let mosaic: Mosaic?
  /// The orientation, from 1 to 8 as in EXIF.
  private let orientation: Int

  /// Reads the changes that a frame needs. Returns nil if it needs none.
  init?(_ set: DataSet, frame: Int) {
    shutter = Shutter(set, of: set)
    mosaic = Mosaic(set)
    orientation = SliceAxes(of: set, frame: frame).map(Self.orientation) ?? 1
    if shutter == nil, mosaic == nil, orientation == 1 { return nil }
  }

  func apply(to image: GrayImage) -> GrayImage {
    Geometry(orientation: orientation).upright(middleTile(of: shutter?.apply(to: image) ?? image))
  }

  private func middleTile(of image: GrayImage) -> GrayImage {
    guard let mosaic, min(image.width, image.height) >= mosaic.side else { return image }
    let width = image.width / mosaic.side
    let height = image.height / mosaic.side
    let (row, column) = (mosaic.slices / 2).quotientAndRemainder(dividingBy: mosaic.side)
    let left = column * image.width / mosaic.side
    let top = row * image.height / mosaic.side
    return GrayImage(
      width: width, height: height, bitsPerSample: image.bitsPerSample,
      samples: (top..<top + height).flatMap {
        image.samples[($0 * image.width + left)...].prefix(width)
      })
  }

  /// The turn that puts the patient's left or back at the right, and the front or head at the top.
  private static func orientation(of axes: SliceAxes) -> Int {
    let plane = ImagePlane(axes)
    guard plane != .oblique else { return 1 }
    func rightwards(_ vector: [Double]) -> Double { plane == .sagittal ? vector[1] : vector[0] }
    func downwards(_ vector: [Double]) -> Double { plane == .axial ? vector[1] : -vector[2] }
    let isTurned = abs(rightwards(axes.down)) > abs(rightwards(axes.right))
    let (across, down) = isTurned ? (axes.down, axes.right) : (axes.right, axes.down)
    let mirroring =
      switch (rightwards(across) > 0, downwards(down) > 0) {
      case (true, true): 1
      case (false, true): 2
      case (false, false): 3
      case (true, false): 4
      }
    return isTurned ? 4 + mirroring : mirroring
  }
}
