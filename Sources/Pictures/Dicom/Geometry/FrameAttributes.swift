/// The attributes that apply to one frame: those of its own functional groups, then the shared
/// ones, then those of the file (PS3.3 C.7.6.16).
struct FrameAttributes {
  let set: DataSet
  /// The frame's own functional groups, if the file has any.
  let own: DataSet?
  private let groups: [DataSet]

  /// - Parameter frame: the index of the frame, from 0.
  init(of set: DataSet, frame: Int) {
    self.set = set
    own = set.items(.frameGroups).dropFirst(frame).first
    groups = (own.map { [$0] } ?? []) + set.items(.sharedGroups).prefix(1)
  }

  /// Image Orientation (Patient).
  var cosines: [Double] { numbers(.orientation, in: DicomTag(0x0020, 0x9116, .sq)) }
  /// Image Position (Patient).
  var corner: [Double] { numbers(.position, in: DicomTag(0x0020, 0x9113, .sq)) }

  /// Returns the data sets that can have the attributes of a functional group, the nearest first.
  func holders(_ macro: DicomTag) -> [DataSet] {
    groups.compactMap { $0.items(macro).first } + [set]
  }

  func numbers(_ tag: DicomTag, in macro: DicomTag) -> [Double] {
    holders(macro).lazy.map { $0.reals(tag) }.first { !$0.isEmpty } ?? []
  }

  func string(_ tag: DicomTag, in macro: DicomTag) -> String? {
    holders(macro).lazy.compactMap { $0.string(tag) }.first
  }

  /// Returns the items of a sequence that is a functional group, or an attribute of the file.
  func items(_ macro: DicomTag) -> [DataSet] {
    (groups + [set]).lazy.map { $0.items(macro) }.first { !$0.isEmpty } ?? []
  }

  /// Returns the private attributes of the frame. Philips has them in a group of its own.
  func privateBlocks(besides file: PrivateBlocks) -> PrivateBlocks {
    own.flatMap { PrivateBlocks($0).items(.philipsMR5, 0x0F).first }.map(PrivateBlocks.init) ?? file
  }
}

extension DicomTag {
  static let position = DicomTag(0x0020, 0x0032, .ds)
  static let orientation = DicomTag(0x0020, 0x0037, .ds)
  static let frameContent = DicomTag(0x0020, 0x9111, .sq)
}
