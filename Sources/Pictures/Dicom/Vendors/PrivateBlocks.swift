/// Finds the private attributes of a data set by their creators, whichever blocks these reserve.
struct PrivateBlocks {
  /// A creator's name in capitals, with its group.
  struct Creator: Hashable {
    let group: UInt16
    let name: String

    static let siemens = Self(group: 0x0019, name: "SIEMENS MR HEADER")
    static let siemensHeader = Self(group: 0x0029, name: "SIEMENS CSA HEADER")
    static let geAcquisition = Self(group: 0x0019, name: "GEMS_ACQU_01")
    static let geRelations = Self(group: 0x0021, name: "GEMS_RELA_01")
    static let geParameters = Self(group: 0x0043, name: "GEMS_PARM_01")
    static let philips = Self(group: 0x2001, name: "PHILIPS IMAGING DD 001")
    static let philipsMR1 = Self(group: 0x2005, name: "PHILIPS MR IMAGING DD 001")
    static let philipsMR5 = Self(group: 0x2005, name: "PHILIPS MR IMAGING DD 005")
    static let philipsMR6 = Self(group: 0x2005, name: "PHILIPS MR IMAGING DD 006")
    static let unitedImaging = Self(group: 0x0065, name: "IMAGE PRIVATE HEADER")
  }

  private let set: DataSet
  private var blocks: [Creator: UInt16] = [:]

  init(_ set: DataSet) {
    self.set = set
    for element in set.elements where element.tag.group % 2 == 1 {
      let block = UInt16(element.tag.number & 0xFFFF)
      guard (0x10...0xFF).contains(block), let name = set.string(element.tag) else { continue }
      blocks[Creator(group: element.tag.group, name: name.uppercased())] = block
    }
  }

  /// Returns the numbers of the attribute whose tag ends with the byte `last`.
  func numbers(_ creator: Creator, _ last: UInt16, _ vr: ValueRepresentation) -> [Double] {
    tag(creator, last, vr).map { set.reals($0) } ?? []
  }

  func string(_ creator: Creator, _ last: UInt16) -> String? {
    tag(creator, last, .lo).flatMap(set.string)
  }

  func bytes(_ creator: Creator, _ last: UInt16) -> ArraySlice<UInt8>? {
    tag(creator, last, .ob).flatMap(set.bytes)
  }

  func items(_ creator: Creator, _ last: UInt16) -> [DataSet] {
    tag(creator, last, .sq).map(set.items) ?? []
  }

  private func tag(_ creator: Creator, _ last: UInt16, _ vr: ValueRepresentation) -> DicomTag? {
    blocks[creator].map { DicomTag(creator.group, $0 << 8 | last, vr) }
  }
}

extension DataSet {
  /// Returns the finite values of a numeric attribute, also of the types FL and FD.
  func reals(_ tag: DicomTag, limit: Int = 16) -> [Double] {
    guard let found = type(of: tag) else { return [] }
    let vr = [.un, .ob, .ow].contains(found) ? tag.vr : found
    guard vr == .fl || vr == .fd else { return numbers(tag, limit: limit) }
    let all = bytes(tag)?.prefix(limit * vr.wordBytes).numbers(as: vr, isBigEndian: isBigEndian)
    return Array((all ?? []).prefix(while: \.isFinite))
  }
}
