import Base
import ImagePipeline
import Logging
import Messages
import OwnerCore
import RPC

/// How the jobs read stored objects.
extension Owner {
  /// Returns the objects of a series that open, and that have pictures and visible files.
  func searchableObjects(of series: SeriesID, withAllFiles: Bool = false) async throws -> [CaseView]
  {
    let request = LookupRequest(
      names: [series.bytes], withAllFiles: withAllFiles, withPictures: true)
    let replies = try await rows.collect(MasterCloudMethods.lookup, request, .background())
    var views: [CaseView] = []
    for record in replies.flatMap(\.records) where !record.pictures.isEmpty {
      do {
        let view = try await CaseView(record, keys: keys)
        if view.visibleFiles > 0 { views.append(view) }
      } catch {
        logger.warning(
          "an object cannot be opened to choose key slices",
          metadata: ["object": "\(record.objectID.hex.prefix(32))", "reason": "\(error)"])
      }
    }
    return views
  }

  /// Returns a coder for the object, which takes each file from ``recentFiles``, or else fetches it
  /// from the masters.
  ///
  /// - Parameter use: the job that is done with a recent file afterwards.
  func coder(of view: CaseView, for use: RecentFiles.Use? = nil) -> ObjectCoder {
    ObjectCoder(view, by: readers) { [self] in try await file($0, of: view, for: use) }
  }

  private func file(_ number: UInt32, of view: CaseView, for use: RecentFiles.Use?) async throws
    -> PlainFile
  {
    let id = view.record.files.first { $0.number == number }?.fileID ?? []
    if let recent = FileID(id).flatMap({ recentFiles.file($0, for: use) }),
      let original = try await compute({ recent.original })
    {
      return .whole(original)
    }
    let context = CallContext.background()
    let (file, sealed) = try await context.retrying(attempts: 4) { [master] in
      let call = try await master.open(MasterCloudMethods.fetchFiles, CallOptions(within: context))
      try await call.sendLast(FetchFilesRequest(fileIDs: [id], objectID: view.id.bytes))
      guard let file = try await call.receiveMessage()?.records.first?.files.first,
        file.number == number
      else { throw PipelineError.foreignRecord("asked for file \(number) of \(view.id)") }
      guard file.sealedBytes <= FetchBatch.contentBytes else { return (file, [UInt8]?.none) }
      return (file, try await call.receiveBulk(count: file.sealedBytes, maximum: .max))
    }
    let opened = try view.open(file)
    return try await opened.content(
      permit: opened.custodyPermit, sealed: sealed,
      from: MasterReads(leader: master).source(of: opened.id, in: view.id) { .background() },
      wholeFileBytes: limits.wholeFileBytes)
  }
}
