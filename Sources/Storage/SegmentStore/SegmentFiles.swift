import Base
import Glibc

/// The files in the folder of a store. A crash may interrupt every operation at any point.
struct SegmentFiles: Sendable {
  let disk: any Disk
  let directory: String
  let bucket: BucketReader?

  func path(_ name: String) -> String { "\(directory)/\(name)" }

  /// Whether the folder has a manifest or a segment file.
  func hasStore() throws(SegmentStoreError) -> Bool {
    do {
      return try disk.listDirectory(directory).contains {
        $0 == FileName.manifest || FileName.segmentIdentifier(of: $0) != nil
      }
    } catch  where error.code == ENOENT { return false } catch { throw .disk(error) }
  }

  /// Creates a segment file durably under its name, or not at all.
  ///
  /// The header is written under a temporary name first. So a bad header under the final name is
  /// always corruption.
  func createSegment(_ header: SegmentHeader) throws(DiskError) -> any DiskFile {
    try createDurably(FileName.segment(header.segmentIdentifier), header.encoded())
  }

  /// Creates a segment file with only a header under its temporary name. It does not count before
  /// ``replaceSegment(_:)``.
  func beginSegment(_ header: SegmentHeader) throws(DiskError) -> any DiskFile {
    try removeTemporarySegment(header.segmentIdentifier)
    let file = try disk.open(temporarySegment(header.segmentIdentifier), mode: .createNew)
    do { try file.write(header.encoded(), at: 0) } catch {
      try? removeTemporarySegment(header.segmentIdentifier)
      throw error
    }
    return file
  }

  /// Renames a complete, synchronized temporary file to the name of the segment, durably.
  func replaceSegment(_ identifier: UInt64) throws(DiskError) -> any DiskFile {
    let path = path(FileName.segment(identifier))
    try disk.rename(temporarySegment(identifier), to: path)
    try disk.synchronizeDirectory(directory)
    return try disk.open(path, mode: .readOnly)
  }

  /// Removes the temporary file of a segment, if it exists.
  func removeTemporarySegment(_ identifier: UInt64) throws(DiskError) {
    try removeIfPresent(temporarySegment(identifier))
  }

  private func temporarySegment(_ identifier: UInt64) -> String {
    path(FileName.segment(identifier) + FileName.temporarySuffix)
  }

  func writeManifest(_ manifest: Manifest) throws(DiskError) {
    _ = try createDurably(FileName.manifest, manifest.encoded())
  }

  func removeSegments(_ identifiers: [UInt64]) throws(DiskError) {
    for identifier in identifiers {
      if bucket != nil { try removeUpload(identifier) }
      try removeIfPresent(path(FileName.segment(identifier)))
      try removeHint(identifier)
    }
    try disk.synchronizeDirectory(directory)
  }

  /// Removes the hint file of a segment, if it exists.
  func removeHint(_ identifier: UInt64) throws(DiskError) {
    try removeIfPresent(path(FileName.hint(identifier)))
  }

  func removeUpload(_ identifier: UInt64) throws(DiskError) {
    try removeIfPresent(path(FileName.upload(identifier)))
  }

  private func removeIfPresent(_ path: String) throws(DiskError) {
    do { try disk.remove(path) } catch {
      if error.code != ENOENT { throw error }
    }
  }

  /// Writes a hint file without synchronizing the directory: if a crash loses the file, the next
  /// start only has to read the segment.
  func writeHint(_ hint: HintFile) throws(DiskError) {
    try replace(FileName.hint(hint.segmentIdentifier), hint.encoded())
  }

  /// Reads the hint file of a segment of this size. Returns `.damaged` if it cannot be read, and
  /// nil if there is none.
  func readHint(_ identifier: UInt64, segmentSizeBytes: UInt64) -> FileBlockResult<HintFile>? {
    do throws(DiskError) {
      let file = try disk.open(path(FileName.hint(identifier)), mode: .readOnly)
      let size = try file.sizeBytes()
      guard size <= segmentSizeBytes + 128 else { return .damaged }
      return HintFile.decode(try file.read(at: 0, count: Int(size)))
    } catch { return error.code == ENOENT ? nil : .damaged }
  }

  /// The hint file of a rolled segment, if it describes that segment.
  func hint(of segment: Segment) -> HintFile? {
    guard case .valid(let hint) = readHint(segment.identifier, segmentSizeBytes: segment.sizeBytes),
      hint.segmentGeneration == segment.generation, hint.segmentSizeBytes == segment.sizeBytes
    else { return nil }
    return hint
  }

  private func createDurably(
    _ name: String, _ content: [UInt8]
  ) throws(DiskError) -> any DiskFile {
    try replace(name, content)
    try disk.synchronizeDirectory(directory)
    // Opened again, so that errors name the final path.
    return try disk.open(path(name), mode: .readWrite)
  }

  /// Writes a file completely or not at all. A crash may still lose its name.
  func replace(_ name: String, _ content: [UInt8]) throws(DiskError) {
    let temporary = path(name + FileName.temporarySuffix)
    try removeIfPresent(temporary)
    let file = try disk.open(temporary, mode: .createNew)
    do {
      try file.write(content, at: 0)
      try file.synchronize()
      try disk.rename(temporary, to: path(name))
    } catch {
      try? disk.remove(temporary)
      throw error
    }
  }

  /// Reads the manifest. Returns `.damaged` if it cannot be read, and nil if there is none.
  func readManifest() throws(SegmentStoreError) -> FileBlockResult<Manifest>? {
    let bytes: [UInt8]
    do throws(DiskError) {
      let file = try disk.open(path(FileName.manifest), mode: .readOnly)
      bytes = try file.read(at: 0, count: Manifest.sizeBytes + 1)
    } catch {
      if error.code == ENOENT { return nil }
      if error.code == EIO { return .damaged }
      throw .disk(error)
    }
    let manifest = Manifest.decode(bytes)
    if case .unsupportedVersion(let version) = manifest {
      throw .unsupportedVersion(path: path(FileName.manifest), version: version)
    }
    return manifest
  }
}
