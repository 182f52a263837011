import Base
import ImagePipeline
import Messages

/// For each field that masters store, a change that a stolen master or owner could make.
public enum Spoilers {
  public typealias Table<Value> = [String: @Sendable (inout Value) -> Void]

  /// For an object of two DICOM files.
  public static let uploads: Table<TestObject> = [
    "id": { $0.record.objectID.spoil() },
    "summary": { $0.record.sealedSummary.spoil() },
    "shared summary": { $0.record.sharedSummary.spoil() },
    "length": { $0.record.sealedBytes -= 1 },
    "last MAC": { $0.record.lastMac.spoil() },
    "count": { $0.record.fileCount = 1 },
    "parts": { $0.record.partBytes.swapAt(1, 2) },
    "tokens": { $0.record.tokens[0].spoil() },
    "rejected": { $0.record.rejected = $0.record.tokens },
    "delays": { $0.record.fileDelays = [1, 1] },
    "pictures": { $0.record.pictures.removeLast() },
    "file id": { $0.record.files[0].fileID.spoil() },
    "number": { $0.record.files[0].number = 1 },
    "removal": { $0.record.files[0].removedAtMilliseconds = 1 },
    "erased": { $0.record.files[0].erased = true },
    "instance": { $0.record.files[0].instanceToken.spoil() },
    "salt": { $0.record.files[0].salt.spoil() },
    "description": { $0.bytes[40] ^= 1 },
    "remainder": { $0.bytes[Int($0.record.partBytes[0]) - 1] ^= 1 },
    "contents": { object in
      for part in 2...3 { object.bytes[Int(object.record.partBytes[..<part].reduce(60, +))] ^= 1 }
    },
  ]

  public static let pictures: Table<SearchablePicture> = [
    "file": { $0.file += 1 },
    "frame": { $0.frame += 1 },
    "code": { $0.code?.code ^= 1 },
    "no code": { $0.code = nil },
    "code space": { $0.code?.codeSpace += "x" },
    "key version": { $0.code?.indexKeyVersion += 1 },
    "bits": { $0.code?.bits *= 2 },
    "model": { $0.code?.model ^= 1 },
    "descriptor": { $0.sealedDescriptor.spoil() },
    "encoder": { $0.encoder ^= 1 },
    "embedding": { $0.sealedEmbedding.spoil() },
    "regions": { $0.sealedRegions.spoil() },
  ]

  public static let rows: Table<SealedRow> = [
    "id": { $0.id.spoil() },
    "version": { $0.version += 1 },
    "command": { $0.command.spoil() },
    "seal": { $0.sealed.spoil() },
    "shared": { $0.shared.spoil() },
    "parent": { $0.facts?.parent.spoil() },
    "consents": { $0.facts?.consents.append(Array(1...16)) },
    "withheld": { $0.facts?.withheld = true },
    "collection": { $0.facts?.collection = "x" },
    "removed": { $0.facts?.removed = [0] },
    "deleted": { $0.facts?.deleted = true },
  ]
}

extension [UInt8] {
  /// Changes the last byte, or adds one.
  public mutating func spoil() { append((popLast() ?? 0) ^ 1) }
}
