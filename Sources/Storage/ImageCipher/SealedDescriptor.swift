import Base

/// Encrypts and decrypts the descriptors, regions and embeddings of one object's pictures
/// (docs/formats/descriptor.md). Only one thread at a time may use it.
///
/// Users read these parts without fetching a file. They are sealed because a blurred picture can be
/// computed from them.
public final class SealedDescriptor {
  /// The kind of a picture's feature that is sealed.
  public enum Part: UInt8, Sendable {
    case descriptor = 1
    /// The data by which a search compares parts of pictures: 33 bytes of the encoder's output for
    /// each cell of an 8 x 8 grid over the picture.
    case regions = 2
    case embedding = 3

    public var textBytes: Int {
      switch self {
      case .descriptor: 64
      case .regions: 64 * 33
      case .embedding: 768
      }
    }

    /// The size of this feature when it is sealed (version, nonce, text and MAC): 93 bytes for a
    /// descriptor, 2141 for regions, and 797 for an embedding.
    public var sealedBytes: Int { SealedDescriptor.textStart + textBytes + AES256GCM.macBytes }
  }

  /// The values that a sealed descriptor, embedding or set of regions is bound to: its kind, its
  /// picture and its model. Decryption fails with any other values.
  public struct Place: Sendable {
    fileprivate let part: Part
    fileprivate private(set) var additional: [UInt8]

    /// Identifies one descriptor, embedding or set of regions, so that its seal is bound to it.
    ///
    /// - Parameters:
    ///   - part: which of the three kinds it is.
    ///   - file: the number of the picture's file in its object, from 0.
    ///   - frame: the number of the picture's frame in that file, from 0.
    ///   - model: the code space for a descriptor. For the other kinds, the hexadecimal id of the
    ///     encoder that computed them.
    ///   - fields: further numbers that must be the same at decryption, such as the picture's
    ///     masked hash code.
    public init(_ part: Part, file: UInt32, frame: UInt32, model: String, fields: [UInt64] = []) {
      self.part = part
      additional = [part.rawValue]
      additional.reserveCapacity(9 + 8 * fields.count + model.utf8.count)
      additional.append(bigEndian: file)
      additional.append(bigEndian: frame)
      for field in fields { additional.append(bigEndian: field) }
      additional += model.utf8
    }
  }

  private static let textStart = 1 + AES256GCM.nonceBytes
  private let key: SecretBytes
  private let opener: AES256GCMOpener

  /// Creates the cipher for the descriptors, regions and embeddings of one object.
  ///
  /// - Parameter sharedKey: the key for those parts of the object that other sites may read. The
  ///   cipher's key is derived from it.
  public init(sharedKey: SecretBytes) {
    key = sharedKey.derived(for: "SFMedIR/pictures/1")
    opener = AES256GCMOpener(key: key)
  }

  /// Encrypts a picture's descriptor, embedding or regions, so that they can be decrypted only with
  /// the same ``Place`` (kind, picture and model). `text` must have the size of that kind.
  public func seal(_ text: [UInt8], at place: Place, entropy: some Entropy) -> [UInt8] {
    let expected = place.part.textBytes
    precondition(text.count == expected, "\(text.count) bytes, not \(expected)")
    return SealedRecord.seal(text, key: key, authenticating: place.additional, entropy: entropy)
  }

  /// Decrypts a picture's sealed descriptor, embedding or regions. Returns nil if the bytes were
  /// altered, or were sealed for another object or another ``Place`` (kind, picture and model).
  public func open(_ sealed: [UInt8], at place: Place) -> [UInt8]? {
    guard sealed.count == place.part.sealedBytes, sealed[0] == SealedRecord.version else {
      return nil
    }
    return try? [UInt8](unsafeUninitializedCapacity: place.part.textBytes) { text, count in
      try sealed.withUnsafeBytes { sealed in
        try place.additional.withUnsafeBytes { additional in
          try opener.open(
            UnsafeRawBufferPointer(rebasing: sealed[Self.textStart...]),
            nonce: UnsafeRawBufferPointer(rebasing: sealed[1..<Self.textStart]),
            authenticating: additional, into: UnsafeMutableRawBufferPointer(text))
        }
      }
      count = place.part.textBytes
    }
  }
}
