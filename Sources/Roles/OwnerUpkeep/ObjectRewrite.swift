import Base
import ImagePipeline
import Keys
import Logging
import Messages
import OwnerCore
import RPC

/// Replaces stored objects with one new object that has all their files, except those that are
/// gone.
struct ObjectRewrite {
  let owner: Owner
  /// The objects to replace. Invariant: not empty.
  let sources: [RewriteSource]
  /// Whether to pseudonymise the files again. The sources must not be shared then.
  var renewsForms = false

  /// The number of versions of a row that fit into one commit.
  private static let maximumVersions = 128

  func run() async throws {
    var files: [PreparedFile] = []
    for source in sources {
      var rest = source.files[...]
      while !rest.isEmpty {
        let batch = try await fetch(rest, of: source.view)
        rest.removeFirst(batch.count)
        files += batch
      }
    }
    // An object leaves as a whole or not at all.
    if renewsForms, let reason = files.map(\.metadata.staysAtSite).first(where: { !$0.isEmpty }) {
      files = try await compute { [files] in try files.map { try $0.staying(because: reason) } }
    }
    // The owner may have pseudonymised only some of them.
    guard let first = files.first, case let kind = first.kind,
      sources.count == 1 || files.allSatisfy({ $0.kind == kind })
    else { return }
    var object = try await ObjectSealer(
      site: owner.identity.site, model: owner.models.model, keys: owner.keys.ring
    )
    .seal(exchange(&files, with: []), by: owner.readers)
    let isMarked = ObjectID(object.record.objectID)?.hasFormMark == true
    object.record.objectID = (isMarked ? nextID().withFormMark : nextID()).bytes
    let replaced = sources.map {
      RowVersion(kind: .object, id: $0.view.id.bytes, version: $0.present.version)
    }
    let committer = Committer(.store, at: owner, .background(seconds: 600))
    _ = try await owner.sending(CommitSummary(regrouping: sources[0].view.lineage.series)) {
      try await owner.rows.sealing(versions(for: object, committer.command)) {
        try await committer.put(
          object, PutObjectHeader(record: object.record, commit: $0, replaces: replaced))
      }
    }
    owner.logger.info(
      "objects written anew",
      metadata: ["objects": "\(sources.count)", "files": "\(object.record.fileCount)"])
  }

  /// Returns an id just above those of the sources, so that a listing in the order of ids misses no
  /// file.
  private func nextID() -> ObjectID {
    let highest = sources.compactMap { UInt64(bigEndian: $0.view.id.bytes, at: 0) }.max() ?? 0
    var prefix: [UInt8] = []
    prefix.append(bigEndian: highest &+ 1)
    return ObjectID(marking: prefix + owner.entropy.bytes(8))
  }

  /// Returns the history of the sources' rows, with the new key and the new numbers of the files.
  private func versions(for object: SealedObject, _ merge: PlainRow.Command) -> [PlainRow] {
    let source = sources[0]
    let numbers = Dictionary(object.record.files.map { ($0.fileID, $0.number) }) { $1 }
    let ids = Dictionary(source.files.map { ($0.number, $0.fileID) }) { $1 }
    // The undo of one upload must not remove the files of the others.
    let isOneCommand = Set(sources.map { $0.versions[0].command }).count == 1
    let kept =
      sources.count == 1 ? source.versions.suffix(Self.maximumVersions) : source.versions.prefix(1)
    return kept.map { old in
      var row = PlainRow(RowName(.object, object.record.objectID))
      row.version = old.version
      row.command = isOneCommand ? old.command : merge.id
      row.content = old.content
      row.facts = source.present.facts
      row.share(like: source.present)
      row.facts.removed = old.facts.removed.compactMap { ids[$0].flatMap { numbers[$0] } }.sorted()
      row.objectKey = object.key
      return row
    }
  }

  /// Returns the frames that searches find, if the object is one file with several.
  private func searchedFrames(of view: CaseView) async throws -> [UInt32] {
    guard view.summary.common?.frames ?? 0 > 1 else { return [] }
    let request = LookupRequest(names: [view.id.bytes], withPictures: true)
    let replies = try await owner.rows.collect(MasterCloudMethods.lookup, request, .background())
    return replies.flatMap(\.records).flatMap(\.pictures).map(\.frame)
  }

  /// Fetches and decrypts as many of the first wanted files as one call returns, at least one.
  private func fetch(_ wanted: ArraySlice<ObjectFile>, of view: CaseView) async throws
    -> [PreparedFile]
  {
    let ids = wanted.prefix(FetchBatch.maximumFiles).map(\.fileID)
    let context = CallContext.background()
    let naming = try owner.naming
    let frames = try await searchedFrames(of: view)
    return try await context.retrying(attempts: 4) { [master = owner.master] in
      let call = try await master.open(MasterCloudMethods.fetchFiles, CallOptions(within: context))
      try await call.sendLast(FetchFilesRequest(fileIDs: ids, objectID: view.id.bytes))
      guard let files = try await call.receiveMessage()?.records.first?.files, !files.isEmpty,
        ids.starts(with: files.map(\.fileID))
      else { throw PipelineError.foreignRecord("asked for files of \(view.id)") }
      var prepared: [PreparedFile] = []
      for file in files {
        do {
          let opened = try view.open(file)
          guard opened.isBoundToSalt else {
            throw RPCError(.invalidArgument, "file \(opened.id) was stored as a large file")
          }
          let source = MasterReads(leader: master).source(of: opened.id, in: view.id) { context }
          let sealed =
            try await file.sealedBytes <= FetchBatch.contentBytes
            ? call.receiveBulk(count: file.sealedBytes, maximum: .max)
            : opened.sealedContent(from: source)
          prepared.append(
            try await compute { [renewsForms] in
              let same = try PreparedFile(opened, sealed: sealed, frames: frames, naming: naming)
              guard renewsForms else { return same }
              return try same.pseudonymisedAgain(naming, namesake: same.metadata.namesake)
            })
        } catch let error as PipelineError {
          throw RPCError(.dataLoss, "file \(file.fileID.hex): \(error)")
        }
      }
      return prepared
    }
  }
}
