import Base

/// A description of a picture that users can read without fetching the image. Sealed under a key of
/// its owner (docs/formats/descriptor.md).
///
/// It is sealed because a blurred picture can be computed from it. Everyone with K_QIE can open it.
public struct SealedDescriptor: Sendable {
  public enum Part: Sendable {
    /// The descriptor (64 bytes) and the tokens of patient and study (8 bytes each).
    case whole
    /// The patch tokens in 8 x 8 cells, 33 bytes each.
    case regions
    case embedding

    public var textBytes: Int {
      switch self {
      case .whole: 64 + 8 + 8
      case .regions: 64 * 33
      case .embedding: 768
      }
    }

    /// Version, key version, nonce, text, tag: 113, 2145 or 801 bytes.
    public var sealedBytes: Int {
      textStart + textBytes + AES256GCM.tagBytes
    }

    fileprivate var label: String {
      switch self {
      case .whole: "SFMedIR/descriptor/1"
      case .regions: "SFMedIR/regions/2"
      case .embedding: "SFMedIR/embedding/1"
      }
    }

    fileprivate var textStart: Int { nonceStart + AES256GCM.nonceBytes }
    fileprivate var nonceStart: Int { 1 + SealedRecord.keyVersionBytes }
  }

  /// The picture that a sealed text belongs to. The text does not open for another one.
  public struct Place: Sendable {
    public var imageID: ImageID
    public var frame: UInt32
    public var codeSpace: String

    public init(imageID: ImageID, frame: UInt32, codeSpace: String) {
      (self.imageID, self.frame, self.codeSpace) = (imageID, frame, codeSpace)
    }

    /// For embeddings and regions, which belong to an encoder instead of a code space.
    public init(imageID: ImageID, frame: UInt32, encoder: UInt64) {
      self.init(imageID: imageID, frame: frame, codeSpace: String(encoder, radix: 16))
    }

    /// The additional data: key version, image id, frame, code space.
    fileprivate func withAdditional<Result>(
      keyVersion: UInt32, _ body: (UnsafeRawBufferPointer) -> Result
    ) -> Result {
      var codeSpace = codeSpace
      return codeSpace.withUTF8 { name in
        withUnsafeTemporaryAllocation(byteCount: 24 + name.count, alignment: 1) { bytes in
          bytes.storeBytes(of: keyVersion.bigEndian, toByteOffset: 0, as: UInt32.self)
          imageID.copyBytes(to: UnsafeMutableRawBufferPointer(rebasing: bytes[4..<20]))
          bytes.storeBytes(of: frame.bigEndian, toByteOffset: 20, as: UInt32.self)
          UnsafeMutableRawBufferPointer(rebasing: bytes[24...]).copyMemory(from: .init(name))
          return body(UnsafeRawBufferPointer(bytes))
        }
      }
    }
  }

  /// - Parameters:
  ///   - key: K_QIE of this version.
  ///   - owner: the node name of the owner.
  public static func seal(
    _ text: [UInt8], _ part: Part, of place: Place, owner: String, under key: SecretBytes,
    keyVersion: UInt32, entropy: some Entropy
  ) -> [UInt8] {
    precondition(text.count == part.textBytes, "\(text.count) bytes, not \(part.textBytes)")
    return derived(key, part, owner: owner).withBytes {
      SealedRecord.seal(
        text, key: $0, keyVersion: keyVersion,
        authenticating: place.withAdditional(keyVersion: keyVersion) { Array($0) },
        entropy: entropy)
    }
  }

  /// Returns the version of K_QIE that opens the text. It is not verified before the seal was
  /// checked.
  public static func keyVersion(of sealed: [UInt8], _ part: Part) throws(SealedRecordError)
    -> UInt32
  {
    try SealedRecord.keyVersion(of: sealed, byteCount: part.sealedBytes)
  }

  fileprivate static func derived(
    _ key: SecretBytes, _ part: Part, owner: String
  ) -> SecretBytes {
    check(key, "an image key")
    return key.derived(for: part.label + owner)
  }
}

/// Opens the sealed descriptors of many pictures. For one thread at a time.
public final class DescriptorOpener {
  private struct Name: Hashable {
    var keyVersion: UInt32
    var owner: String
    var collection: String
    var part: SealedDescriptor.Part
  }

  public typealias Keys = (_ owner: String, _ collection: String, _ version: UInt32) -> SecretBytes?

  private let key: Keys
  private var openers: [Name: AES256GCMOpener] = [:]
  private var latest: (name: Name, opener: AES256GCMOpener)?
  /// The masters provide the owners' names. So a large number of names must not take unlimited
  /// memory.
  private static let maximumOpeners = 10_000

  /// - Parameter key: returns a version of a collection's K_QIE, or nil if it is unknown.
  public init(key: @escaping Keys) { self.key = key }

  /// Returns the text. Throws ``SealedRecordError/unknownKey(version:)`` if this version of K_QIE
  /// is missing.
  public func open(
    _ sealed: [UInt8], _ part: SealedDescriptor.Part, of place: SealedDescriptor.Place,
    owner: String, collection: String
  ) throws(SealedRecordError) -> [UInt8] {
    let version = try SealedDescriptor.keyVersion(of: sealed, part)
    let opener = try opener(
      Name(keyVersion: version, owner: owner, collection: collection, part: part))
    var isOpen = false
    let text = [UInt8](unsafeUninitializedCapacity: part.textBytes) { text, count in
      sealed.withUnsafeBytes { sealed in
        place.withAdditional(keyVersion: version) { additional in
          do throws(AuthenticationFailure) {
            try opener.open(
              UnsafeRawBufferPointer(rebasing: sealed[part.textStart...]),
              nonce: UnsafeRawBufferPointer(rebasing: sealed[part.nonceStart..<part.textStart]),
              authenticating: additional, into: UnsafeMutableRawBufferPointer(text))
            isOpen = true
          } catch {}
        }
      }
      count = isOpen ? part.textBytes : 0
    }
    guard isOpen else { throw .sealBroken }
    return text
  }

  private func opener(_ name: Name) throws(SealedRecordError) -> AES256GCMOpener {
    // The images of one owner usually come one after another.
    if let latest, latest.name == name { return latest.opener }
    let opener = try knownOpener(name)
    latest = (name, opener)
    return opener
  }

  private func knownOpener(_ name: Name) throws(SealedRecordError) -> AES256GCMOpener {
    if let known = openers[name] { return known }
    guard let key = key(name.owner, name.collection, name.keyVersion) else {
      throw .unknownKey(version: name.keyVersion)
    }
    let opener = AES256GCMOpener(
      key: SealedDescriptor.derived(key, name.part, owner: name.owner))
    if openers.count >= Self.maximumOpeners { openers = [:] }
    openers[name] = opener
    return opener
  }
}
