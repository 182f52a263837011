import Base

extension SegmentStore {
  /// Returns the 16 random bytes that identify the store in a folder, or nil if the folder is
  /// missing or has no store. Changes nothing, and blocks.
  public static func identity(in directory: String, disk: any Disk) throws(SegmentStoreError)
    -> [UInt8]?
  {
    let files = SegmentFiles(disk: disk, directory: directory, bucket: nil)
    guard try files.hasStore() else { return nil }
    if case .valid(let manifest) = try files.readManifest() { return manifest.store.bytes }
    let names: [String]
    do { names = try disk.listDirectory(directory).sorted() } catch { throw .disk(error) }
    for name in names where FileName.segmentIdentifier(of: name) != nil {
      let file = try? disk.open(files.path(name), mode: .readOnly)
      let bytes = (try? file?.read(at: 0, count: SegmentHeader.sizeBytes)) ?? []
      if case .valid(let header) = SegmentHeader.decode(bytes) { return header.store.bytes }
    }
    throw .identityLost(directory: directory)
  }
}
