import Base
import ImageCipher
import Similarity

/// A segment in memory with its file, which has the segment and then each embedding. Calls block.
struct StoredSegment: Sendable {
  var segment: PictureSegment
  let file: SealedFile
  private let headerBytes: Int

  /// Writes the pictures of these objects.
  init(_ objects: [[DescriptorSet.Entry]], in folder: IndexFolder) throws {
    file = SealedFile(kind: "segment", in: folder)
    let access = try file.create(expectingBytes: 4 << 20)
    segment = PictureSegment(objects)
    let header = segment.bytes
    headerBytes = header.count
    try access.write([header] + objects.joined().compactMap { $0.embedding?.bytes }, at: 0)
    try access.file.synchronizeData()
  }

  init(_ saved: IndexFolder.Manifest.Segment, in file: SealedFile) throws {
    self.file = file
    headerBytes = saved.headerBytes
    segment = try PictureSegment(bytes: file.open().read(headerBytes, at: 0))
    for run in saved.removedRuns { segment.remove(run: run) }
  }

  func saved(isRecent: Bool) -> IndexFolder.Manifest.Segment {
    .init(
      headerBytes: headerBytes,
      removedRuns: segment.runs.indices.filter { segment.runs[$0].isRemoved }, isRecent: isRecent)
  }

  func pictures(at slots: some Sequence<Int>) throws -> [DescriptorSet.Entry] {
    var opened: SealedFile.Access?
    let seal = SealedRecord.overheadBytes
    return try slots.map {
      try segment.picture(at: $0) { number in
        let access = try opened ?? file.open()
        opened = access
        return Embedding(
          bytes: try access.read(
            Embedding.count, at: headerBytes + seal + number * (Embedding.count + seal)))
      }
    }
  }

  func picturesWithoutEmbeddings(at slots: some Sequence<Int>) -> [DescriptorSet.Entry] {
    slots.map { segment.picture(at: $0) { _ in nil } }
  }

  func keptPictures() throws -> [DescriptorSet.Entry] {
    try pictures(at: segment.runs.filter { !$0.isRemoved }.flatMap(\.slots))
  }
}
