import Dicom
import Messages
import SiteMessages

/// Decides how two files with one SOP Instance UID are related (docs/operate/corrections.md).
public enum VersionRule {
  /// One file of an instance.
  public struct Copy: Sendable {
    public let identity: FileIdentity
    public let content: InstanceContent

    public init(_ identity: FileIdentity, _ content: InstanceContent) {
      self.identity = identity
      self.content = content
    }

    /// Whether attributes follow the pixels, so that a header alone cannot be compared.
    public var hasTrailer: Bool {
      content.set.elements.contains { $0.tag.group > 0x7FE0 && $0.tag.group != 0xFFFC }
    }

    /// Returns the digests by which a tombstone knows this version in any encoding.
    public func version(key: [UInt8]) -> VersionDigest {
      content.digest(pixels: identity.hasExactPixels ? identity.contentDigest : nil, key: key)
    }
  }

  /// The result of comparing the pixel data of two copies.
  public enum Pictures: Sendable {
    case sameBytes
    /// The pictures differ no more than a lossy compression explains.
    case alike
    case different
  }

  /// What an arriving copy is to a stored one.
  public enum Relation: Sendable {
    /// Another encoding of the same content.
    case same
    /// A lossy or damaged copy of the same content.
    case lesser
    /// A corrected or a better copy.
    case newer
    /// A version that its attributes prove older.
    case older
  }

  /// Why neither copy can be left out.
  public enum Refusal: Error, Equatable {
    /// The copy may be another instance. The text says how it differs.
    case conflict(String)
    /// The copy has a correction, but worse pixels.
    case lossyCorrection
    /// Each copy has attributes that the other one lacks.
    case divergence
  }

  /// Whether the digests of two copies do not say if they show the same picture.
  public static func needsPictures(_ new: FileIdentity, _ old: FileIdentity) -> Bool {
    new.contentDigest != old.contentDigest && !(new.isDocument && old.isDocument)
      && !new.isDamaged && !old.isDamaged && !(new.hasExactPixels && old.hasExactPixels)
      && new.shape == old.shape
  }

  /// Relates an arriving copy to a stored one.
  ///
  /// - Parameter pictures: nil unless ``needsPictures(_:_:)`` holds.
  public static func relation(of arriving: Copy, to stored: Copy, pictures: Pictures?)
    throws(Refusal) -> Relation
  {
    let new = arriving.identity
    let old = stored.identity
    let areDocuments = new.isDocument && old.isDocument
    let isSame =
      new.contentDigest == old.contentDigest || pictures == .sameBytes
      || areDocuments && arriving.content.hasBody(of: stored.content)
    let isShorter = new.metadata?.fileBytes ?? 0 < old.metadata?.fileBytes ?? 0
    let isLesser =
      new.isDamaged ? !old.isDamaged || isShorter : !isSame && new.lossy && !old.isDamaged
    if !isSame, let difference = new.conflict(with: old, isLesser: isLesser, pictures) {
      throw .conflict(difference)
    }
    let change = arriving.content.change(
      from: stored.content, isRecompressed: !isSame && !areDocuments, isCutOff: new.isDamaged)
    if change != .nothing,
      arriving.content.precedes(stored.content, isOtherDocument: areDocuments && !isSame)
    {
      // Neither copy has all: one has the correction, and the other one the true pixels.
      if !isSame, old.lossy, !new.lossy { throw .lossyCorrection }
      return .older
    }
    let losesPictures = !isSame && new.metadata?.noCase != "" && old.metadata?.noCase == ""
    if isLesser || old.isDamaged && losesPictures {
      guard change == .nothing else { throw .lossyCorrection }
      return .lesser
    }
    if !isSame && !areDocuments || old.isDamaged && !new.isDamaged { return .newer }
    if change == .divergence { throw .divergence }
    return change == .nothing ? .same : .newer
  }
}

extension FileIdentity {
  fileprivate var isDamaged: Bool { metadata?.damage != "" }
  /// Whether the file is intact and has no pixels.
  fileprivate var isDocument: Bool { !lossy && metadata?.width == 0 }

  /// Whether `contentDigest` is that of all samples as they were acquired. That of a large file
  /// covers its bytes instead.
  fileprivate var hasExactPixels: Bool {
    !lossy && !isDocument && contentDigest != metadata?.fileDigest
  }

  fileprivate var shape: [UInt32?] { [metadata?.width, metadata?.height, metadata?.frames] }

  /// Returns why a copy with other content may be another instance. Returns nil for a better or a
  /// worse copy of the same picture, and for a new version of a document.
  fileprivate func conflict(
    with old: FileIdentity, isLesser: Bool, _ pictures: VersionRule.Pictures?
  ) -> String? {
    let before = old.metadata?.dicom ?? DicomAttributes()
    let after = metadata?.dicom ?? DicomAttributes()
    func differs(_ value: KeyPath<DicomAttributes, String>) -> Bool {
      // A damaged copy may have lost the value.
      let values = [before[keyPath: value], after[keyPath: value]]
      return values[0] != values[1] && !((isDamaged || old.isDamaged) && values.contains(""))
    }
    if differs(\.studyUid) { return "other content in another study" }
    if differs(\.classUid) { return "another class" }
    if differs(\.seriesUid) { return "other content in another series" }
    if isDocument, old.isDocument { return nil }
    // A lesser copy never replaces the stored one.
    if differs(\.patientID), !isLesser { return "other pixels and another patient" }
    if isDamaged || old.isDamaged { return nil }
    // Two lossy copies differ by their compression only if one was decoded from the other.
    let isRecoded = before.transferSyntax != after.transferSyntax
    let isExplained = lossy != old.lossy || lossy && isRecoded
    return pictures == .alike && isExplained ? nil : "other pixels"
  }
}
