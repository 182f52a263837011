import Base
import Dicom
import Messages
import SiteMessages

/// The attributes of a DICOM instance, in a form that is the same for all its encodings
/// (docs/formats/rows.md#tombstones-of-versions). Tombstones keep digests of this form.
public struct InstanceContent: Sendable {
  /// How a copy differs from an earlier one.
  public enum Change: Sendable {
    /// The earlier copy has all that this one has.
    case nothing
    case correction
    /// This copy adds attributes, changes none, and lacks private ones of the earlier copy.
    case divergence
  }

  enum Part: UInt8, CaseIterable {
    case standard, rendering, supplements, privateAttributes
  }

  /// The tags, private creators and item numbers that lead to an attribute.
  private typealias Path = [UInt8]

  private var values = [[Path: NormalValue]](repeating: [:], count: Part.allCases.count)
  let set: DataSet

  /// Reads the attributes of a data set.
  ///
  /// - Parameter set: in little endian, and with the types of its standard attributes.
  public init(_ set: DataSet) {
    self.set = set
    add(set, below: [], in: nil)
    // A lossy compression changes neither these values of Image Type, nor the sense of the greys.
    let kind = set.text(.imageType).split(separator: "\\").dropFirst().map { $0.trimmed }
    let isInverted = set.string(.photometricInterpretation) == "MONOCHROME1"
    self[.standard][[]] = NormalValue(text: kind.joined(separator: "\\") + (isInverted ? "=" : ""))
  }

  private subscript(part: Part) -> [Path: NormalValue] {
    get { values[Int(part.rawValue)] }
    _modify { yield &values[Int(part.rawValue)] }
  }

  // MARK: Reading

  /// Adds the attributes of the top level if `outer` is nil, and otherwise those of an item.
  private mutating func add(_ set: DataSet, below parent: Path, in outer: Part?) {
    var creators: [UInt32: [UInt8]] = [:]
    for element in set.elements where !element.tag.isOfEncoding(atTop: outer == nil) {
      let tag = element.tag
      var path = parent
      var part = outer ?? tag.part
      if tag.group % 2 == 0 {
        path.append(bigEndian: tag.number)
      } else if tag.number & 0xFF00 == 0, tag.number & 0xFF >= 0x10 {
        // A writer may give a creator's block another number.
        var name = Array("\(tag.group) \(set.text(tag).trimmed)\0".utf8)
        while creators.values.contains(name) { name.append(1) }
        creators[UInt32(tag.group) << 8 | tag.number & 0xFF] = name
        continue
      } else {
        part = .privateAttributes
        path += [0xFF, 0xFF] + (creators[tag.number >> 8] ?? Array("\(tag.number >> 8)\0".utf8))
        path.append(UInt8(truncatingIfNeeded: tag.number))
      }
      guard case .items(let items) = element.value else {
        self[part][path] = NormalValue(element, in: set)
        continue
      }
      for (number, item) in items.filter({ !$0.isCompressionCode(in: tag) }).enumerated() {
        var inner = path
        inner.append(bigEndian: UInt32(number))
        add(item, below: inner, in: part)
      }
    }
  }

  // MARK: Comparing

  /// Compares this copy with an earlier one.
  ///
  /// - Parameters:
  ///   - isRecompressed: whether to ignore what a lossy compression changes.
  ///   - isCutOff: whether this copy may have lost attributes by damage.
  public func change(from old: InstanceContent, isRecompressed: Bool, isCutOff: Bool) -> Change {
    func differs(_ part: Part, where isCompared: (Path) -> Bool = { _ in true }) -> Bool {
      self[part].contains { isCompared($0.key) && old[part][$0.key]?.matches($0.value) != true }
        || !isCutOff && old[part].keys.contains { isCompared($0) && self[part][$0] == nil }
    }
    // Window and rescale change only if a compression needs fewer bits.
    let isRescaled = isRescaled(from: old)
    let rendersOtherwise = differs(.rendering) {
      !isRecompressed || !isRescaled && DicomTag.scale.contains(UInt32(bigEndian: $0, at: 0) ?? 0)
    }
    if rendersOtherwise || differs(.standard) { return .correction }
    var adds = false
    for part in [Part.supplements, .privateAttributes] {
      for (path, value) in self[part] {
        guard let former = old[part][path] else {
          adds = true
          continue
        }
        if !former.matches(value) { return .correction }
      }
    }
    guard adds else { return .nothing }
    let lacks = old[.privateAttributes].keys.contains { self[.privateAttributes][$0] == nil }
    return lacks ? .divergence : .correction
  }

  /// Whether the samples of the two copies have another range.
  public func isRescaled(from other: InstanceContent) -> Bool {
    [.bitsStored, .pixelRepresentation].contains { set.integer($0) != other.set.integer($0) }
  }

  /// Whether two objects without pixels have the same document, waveform or other payload.
  func hasBody(of other: InstanceContent) -> Bool {
    func body(_ content: InstanceContent) -> [Path: NormalValue] {
      content[.standard].filter { DicomTag.isOfBody(UInt32(bigEndian: $0.key, at: 0) ?? 0) }
    }
    let own = body(self)
    let others = body(other)
    return !own.isEmpty && own.count == others.count
      && own.allSatisfy { others[$0.key]?.matches($0.value) == true }
  }

  /// Returns the digests that a tombstone keeps of this version.
  ///
  /// - Parameters:
  ///   - pixels: the digest of the pixels, or nil if the copy is lossy or has none.
  ///   - key: a secret of the site, so that nobody else can test a guess.
  public func digest(pixels: [UInt8]?, key: [UInt8]) -> VersionDigest {
    func short(_ bytes: [UInt8]) -> [UInt8] {
      Array(hmacSHA256(key: key, parts: [bytes]).prefix(8))
    }
    func digest(_ part: Part) -> [UInt8] {
      if self[part].isEmpty { return [] }
      var hasher = SHA256Hasher()
      for (path, value) in self[part].sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
        var start: [UInt8] = [part.rawValue]
        start.append(bigEndian: UInt32(path.count))
        start.append(bigEndian: UInt32(clamping: value.bytes.count))
        hasher.update(start + path + value.bytes)
      }
      return short(hasher.finalize())
    }
    return VersionDigest(
      attributes: digest(.standard), supplements: digest(.supplements),
      privateAttributes: digest(.privateAttributes), pixels: pixels.map(short) ?? [],
      rendering: digest(.rendering))
  }
}

extension DicomTag {
  /// The attributes that describe a transfer or the place of a copy, and not the instance.
  private static let transfer: Set<UInt32> = [
    0x0008_0001, 0x0008_0015, 0x0008_0052, 0x0008_0053, 0x0008_0054, 0x0008_0056, 0x0008_0061,
    0x0008_0062, 0x0008_1190, 0x0008_3002, 0x0020_1200, 0x0020_1202, 0x0020_1204, 0x0020_1206,
    0x0020_1208, 0x0020_1209, 0x0028_0006, 0x0040_E011, 0x0088_0130, 0x0088_0140,
  ]
  /// Window and rescale.
  fileprivate static let scale: Set<UInt32> = [
    0x0028_1050, 0x0028_1051, 0x0028_1052, 0x0028_1053, 0x0028_1054,
  ]
  /// The attributes that a lossy compression may change.
  private static let rendering = scale.union([
    0x0008_0008, 0x0008_2111, 0x0008_2112, 0x0008_9215, 0x0028_0004, 0x0028_0100, 0x0028_0101,
    0x0028_0102, 0x0028_0103, 0x0028_0106, 0x0028_0107, 0x0028_0108, 0x0028_0109, 0x0028_0120,
    0x0028_0121, 0x0028_1055, 0x0028_2110, 0x0028_2112, 0x0028_2114,
  ])
  /// The attributes that archives add to some copies only: issuers, the time zone, contributing
  /// equipment, an icon and signatures.
  private static let supplements: Set<UInt32> = [
    0x0008_0051, 0x0008_0201, 0x0010_0021, 0x0010_0024, 0x0018_A001, 0x0088_0200, 0x4FFE_0001,
    0xFFFA_FFFA,
  ]

  fileprivate var part: InstanceContent.Part {
    if Self.rendering.contains(number) { return .rendering }
    return Self.supplements.contains(number) ? .supplements : .standard
  }

  /// Whether the attribute is left out. The pixels have a digest of their own.
  fileprivate func isOfEncoding(atTop: Bool) -> Bool {
    number & 0xFFFF == 0 || self == .characterSet || group == 0xFFFC
      || atTop && (group < 8 || group == 0x7FE0 || Self.transfer.contains(number))
  }

  /// Whether an attribute with this number is payload, and names no patient, request or study.
  fileprivate static func isOfBody(_ number: UInt32) -> Bool {
    let group = number >> 16
    return number == 0x0040_A730 || group > 0x0040 && group != 0x0400
  }
}

extension DataSet {
  /// Whether this item of a sequence only says that the pixels were compressed without loss.
  fileprivate func isCompressionCode(in sequence: DicomTag) -> Bool {
    sequence.number == 0x0008_9215 && string(.codeValue) == "121327"
  }
}
