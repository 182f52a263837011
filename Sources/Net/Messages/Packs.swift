/// Limits of a pack (docs/formats/pack.md).
public enum PackLimits {
  public static let files = 512
  /// Of all original files together.
  public static let bytes = 64 << 20
  /// A larger file is stored alone.
  public static let fileBytes = 3 << 20
  public static let saltBytes = 16

  /// Divides files into consecutive groups that each fit a pack, as evenly as their sizes allow.
  public static func groups<File>(of all: [File], sizeBytes: (File) -> Int) -> [[File]] {
    let total = all.reduce(0) { $0 + sizeBytes($1) }
    let count = max(1, (total + bytes - 1) / bytes, (all.count + files - 1) / files)
    var (groups, room): ([[File]], Int) = ([], 0)
    for file in all {
      if sizeBytes(file) > room || groups.last?.count ?? .max >= (all.count + count - 1) / count {
        (groups, room) = (groups + [[]], bytes)
      }
      groups[groups.count - 1].append(file)
      room -= sizeBytes(file)
    }
    return groups
  }
}

extension PackedFile {
  public var isVisible: Bool { removedAtMilliseconds == 0 }
}

extension ImageRecord {
  /// Whether it describes several files.
  public var isPack: Bool { fileCount > 0 && packID.isEmpty }
  /// Nil unless it describes one file of a pack.
  public var packedFile: PackedFile? { packID.isEmpty ? nil : files.first ?? PackedFile() }
  /// The id to which its shadows, its wrapped key and its pictures are bound.
  public var storedID: [UInt8] { packID.isEmpty ? imageID : packID }

  /// The files of a pack that are removed or gone.
  public var hiddenNumbers: Set<UInt32> { Set(files.filter { !$0.isVisible }.map(\.number)) }
  /// The files that are not removed.
  public var visibleFiles: Int {
    guard removedAtMilliseconds == 0 else { return 0 }
    return isPack ? max(0, min(Int(fileCount), PackLimits.files) - hiddenNumbers.count) : 1
  }
  /// The files that are not gone, removed ones too.
  public var keptFiles: Int {
    isPack ? max(0, Int(fileCount) - files.count(where: \.imageID.isEmpty)) : 1
  }

  public var visiblePictures: [SearchablePicture] {
    let hidden = hiddenNumbers
    return hidden.isEmpty ? pictures : pictures.filter { !hidden.contains($0.frame) }
  }

  /// Narrows the record of a pack to one of its files.
  public func record(of file: PackedFile) -> ImageRecord {
    var record = self
    (record.imageID, record.packID, record.files) = (file.imageID, imageID, [file])
    (record.sealedBytes, record.sealedTag, record.partBytes) = (file.sealedBytes, [], [])
    record.removedAtMilliseconds = file.removedAtMilliseconds
    record.tokens?.instance = file.instanceToken
    record.pictures.removeAll { $0.frame != file.number }
    return record
  }

  /// Lists are in the order of these bytes.
  public var listPosition: [UInt8] {
    guard let number = packedFile?.number else { return imageID }
    return packID + [number >> 8, number].map { UInt8(truncatingIfNeeded: $0) }
  }
}
