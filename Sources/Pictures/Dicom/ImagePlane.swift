/// The anatomical plane of a slice (PS3.3 C.7.6.2.1.1 and C.23.3.1.1).
public enum ImagePlane: String, Sendable, CaseIterable {
  case axial, coronal, sagittal, oblique

  /// A slice may be tilted by 37 degrees, as the gantry of a CT of the head often is by up to 30.
  private static let leastCosine = 0.8
  /// Their orientation describes a detector or a probe, not a section of the body.
  private static let projections: Set = ["CR", "DX", "MG", "RF", "XA", "US"]

  /// Nil if the object states no valid orientation. Of several frames, the middle one counts.
  init?(of set: DataSet) {
    guard let normal = Self.normal(of: set)?.map(abs) else { return nil }
    let axis = normal.firstIndex { $0 >= Self.leastCosine }
    self = axis.map { [.sagittal, .coronal, .axial][$0] } ?? .oblique
  }

  /// The distance of the slice from the patient's origin along its normal, in millimetres.
  static func position(of set: DataSet) -> Double? {
    let corner = numbers(DicomTag(0x0020, 0x0032, .ds), in: DicomTag(0x0020, 0x9113, .sq), of: set)
    guard corner.count == 3, let normal = normal(of: set) else { return nil }
    return zip(corner, normal).reduce(0) { $0 + $1.0 * $1.1 }
  }

  /// Of length 1.
  private static func normal(of set: DataSet) -> [Double]? {
    let cosines = numbers(DicomTag(0x0020, 0x0037, .ds), in: DicomTag(0x0020, 0x9116, .sq), of: set)
    guard cosines.count == 6, !projections.contains(set.string(.modality) ?? "") else { return nil }
    let normal = (0..<3).map { axis in
      let (next, last) = ((axis + 1) % 3, (axis + 2) % 3)
      return cosines[next] * cosines[3 + last] - cosines[last] * cosines[3 + next]
    }
    let length = normal.reduce(0) { $0 + $1 * $1 }.squareRoot()
    return (0.5...2).contains(length) ? normal.map { $0 / length } : nil
  }

  /// - Parameter macro: the functional group in which enhanced objects have the attribute.
  private static func numbers(_ tag: DicomTag, in macro: DicomTag, of set: DataSet) -> [Double] {
    let frames = set.items(DicomTag(0x5200, 0x9230, .sq))
    let groups =
      set.items(DicomTag(0x5200, 0x9229, .sq)) + frames.dropFirst(frames.count / 2).prefix(1)
    let places = groups.flatMap { $0.items(macro) } + [set]
    let text = places.lazy.compactMap { $0.string(tag) }.first ?? ""
    return text.split { $0 == "\\" || $0 == " " }.compactMap { Double($0) }
  }
}
