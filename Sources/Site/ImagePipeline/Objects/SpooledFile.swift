import Base
import Dicom
import ImageCipher
import Imaging
import Messages
import PictureReading
import RPC

/// An uploaded file that is too large for memory. It is encrypted while it arrives, and waits in an
/// unlinked temporary file.
public struct SpooledFile: Sendable {
  public let file: LargeFile
  /// The key of the object whose only file this will be.
  let objectKey: SecretBytes
  let salt: [UInt8]
  let firstStripe: [UInt8]
  let lastMAC: [UInt8]
  /// The damage of a DICOM object that is not complete, or nil.
  let damage: String?

  /// The disk space that stays free for the audit journal and the keys.
  private static let reserveBytes: UInt64 = 512 << 20

  /// Reads all bytes of `reader`, and writes them encrypted into a temporary file in `folder`.
  /// Throws ``PipelineError`` if the format is unknown, and `NoRoomForUpload` if the disk is too
  /// full.
  public init(from reader: BulkReader, in folder: String, entropy: any Entropy) async throws {
    objectKey = SecretBytes(randomCount: QMS1.keyBytes, entropy: entropy)
    salt = entropy.bytes(ObjectLimits.saltBytes)
    let key = ObjectKeys(own: objectKey).contentKey(number: 0, salt: salt)
    let cipher = StripeCipher(key: key, fileBytes: reader.remaining)
    let disk = Runtime.disk
    @Sendable func checkRoom(for count: Int) throws {
      let free = try disk.freeSpaceBytes(folder)
      guard free < UInt64(count) + Self.reserveBytes else { return }
      throw RPCError(
        .noRoomForUpload, "the file needs \(count >> 20) MiB more, but \(free >> 20) MiB are free")
    }
    let spool = try await blocking {
      try checkRoom(for: cipher.maximumSealedBytes)
      let path = "\(folder)/upload-\(entropy.bytes(8).hex)"
      defer { try? disk.remove(path) }
      return try disk.open(path, mode: .createNew)
    }
    firstStripe = try await reader.next(StripeCipher.stripeBytes)
    guard ImageFormat.sniffed(from: firstStripe) != nil else {
      throw PipelineError.undecodable(.noPicture("\(ImageError.unrecognisedFormat)"))
    }
    var lengths = [Int]()
    var end = cipher.tableBytes
    var hasher = SHA256Hasher()
    for stripe in cipher.stripes {
      let bytes = stripe == 0 ? firstStripe : try await reader.next(StripeCipher.stripeBytes)
      let offset = UInt64(end)
      async let length = blocking {
        let sealed = cipher.seal(bytes[...], stripe: stripe, entropy: entropy)
        // Other uploads fill the same disk.
        try checkRoom(for: sealed.count)
        try spool.write(sealed, at: offset)
        return sealed.count
      }
      hasher.update(bytes)
      lengths.append(try await length)
      end += lengths[stripe]
    }
    lastMAC = try await blocking { [lengths, end] in
      try spool.write(cipher.table(of: lengths), at: 0)
      return try spool.read(at: UInt64(end - QMS1.macBytes), count: QMS1.macBytes)
    }
    file = LargeFile(cipher: cipher, sealedBytes: end, digest: hasher.finalize()) { range in
      let rest = Locked(range)
      return BulkReader(count: range.count) {
        let piece = rest.withLock { $0.prefix(StripeCipher.stripeBytes) }
        rest.withLock { $0 = $0.dropFirst(piece.count) }
        let bytes = try await blocking {
          try spool.read(at: UInt64(piece.lowerBound), count: piece.count)
        }
        return bytes.count == piece.count ? bytes : nil
      }
    }
    damage =
      DicomObject.recognizes(firstStripe)
      ? try await DicomObject.damage(fileBytes: cipher.fileBytes, read: file.bytes) : nil
  }
}
