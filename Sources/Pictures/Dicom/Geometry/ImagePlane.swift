/// The anatomical plane of a slice (PS3.3 C.7.6.2.1.1 and C.23.3.1.1).
public enum ImagePlane: String, Sendable, CaseIterable {
  case axial, coronal, sagittal, oblique

  /// The least cosine between a slice's normal and an axis. It allows a tilt of 37 degrees, because
  /// the gantry of a CT of the head is often tilted by up to 30.
  private static let leastCosine = 0.8

  /// Reads the plane of an object, or returns nil if it states no valid orientation. Of several
  /// frames, the middle one counts.
  init?(of set: DataSet) {
    guard let axes = SliceAxes(of: set, frame: set.items(.frameGroups).count / 2) else {
      return nil
    }
    self.init(axes)
  }

  package init(_ axes: SliceAxes) {
    let axis = axes.normal.firstIndex { abs($0) >= Self.leastCosine }
    self = axis.map { [.sagittal, .coronal, .axial][$0] } ?? .oblique
  }
}

/// The orientation and position of a slice in the patient's body (PS3.3 C.7.6.2.1.1).
///
/// Each direction is a vector of three components: towards the patient's left, back and head.
package struct SliceAxes {
  /// The direction in the patient along which a row of pixels runs, from left to right in the
  /// picture. Its three values point to the patient's left, back and head.
  package let right: [Double]
  /// The direction in the patient along which a column of pixels runs, from top to bottom in the
  /// picture. Its three values point to the patient's left, back and head.
  package let down: [Double]
  /// The cross product of `right` and `down`, with the length 1.
  let normal: [Double]
  /// The distance of the slice from the patient's origin along the normal.
  let millimetres: Double?

  /// The modalities whose orientation describes a detector or a probe, not a section.
  private static let projections: Set = ["CR", "DX", "MG", "RF", "XA", "US"]

  /// Reads the orientation and position of the frame with this index, from 0. Returns nil if the
  /// frame has no valid orientation, or if its modality makes no sections, such as radiography.
  package init?(of set: DataSet, frame: Int) {
    let attributes = FrameAttributes(of: set, frame: frame)
    let cosines = attributes.cosines
    guard cosines.count == 6, !Self.projections.contains(set.string(.modality) ?? "") else {
      return nil
    }
    let product = (0..<3).map { axis in
      let next = (axis + 1) % 3
      let last = (axis + 2) % 3
      return cosines[next] * cosines[3 + last] - cosines[last] * cosines[3 + next]
    }
    let length = product.reduce(0) { $0 + $1 * $1 }.squareRoot()
    guard (0.5...2).contains(length) else { return nil }
    right = Array(cosines[..<3])
    down = Array(cosines[3...])
    normal = product.map { $0 / length }
    let corner = attributes.corner
    millimetres = corner.count == 3 ? zip(corner, normal).map(*).reduce(0, +) : nil
  }
}

extension DicomTag {
  package static let sharedGroups = DicomTag(0x5200, 0x9229, .sq)
  package static let frameGroups = DicomTag(0x5200, 0x9230, .sq)
}
