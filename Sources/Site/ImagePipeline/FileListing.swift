import Base
import Keys
import Messages
import RPC
import SiteMessages

/// Lists stored files in pages and decrypts their metadata, for owners and users.
public struct FileListing: Sendable {
  private let masters: MasterReads
  private let keys: KeySource

  public static let maximumLimit: UInt32 = 1000
  /// The size limit of a page. It keeps a reply well below the maximum frame size, even with many
  /// labels.
  private static let maximumReplyBytes = 512 << 10

  /// The size limit for the listing of one object: its records with the encrypted metadata of all
  /// its files. No valid object reaches this limit.
  public static let maximumObjectBytes = 96 << 20

  public init(masters: MasterReads, keys: KeySource) {
    self.masters = masters
    self.keys = keys
  }

  /// Returns one page of the list of a site's files, with their decrypted metadata. Throws if the
  /// master lists files of another site, or files that were not asked for.
  ///
  /// `request` says where the page starts, and how many files it may have (at most 1000). `names`
  /// has the ids of the patients, studies, series, files or objects whose files are listed. If it
  /// is empty, all files are listed.
  public func page(
    _ request: ListEntriesRequest, of names: [[UInt8]], at site: String, _ context: CallContext
  ) async throws -> ListEntriesReply {
    guard [0, ObjectID.byteCount + 2].contains(request.after.count) else {
      throw RPCError(.invalidArgument, "a position has 18 bytes, not \(request.after.count)")
    }
    let limit = request.limit == 0 ? Self.maximumLimit : min(request.limit, Self.maximumLimit)
    let page = try await ask(
      ListFilesRequest(
        after: request.after, limit: limit, maximumAgeMilliseconds: request.maximumAgeMilliseconds,
        removed: request.removed, names: names), context)
    var reply = ListEntriesReply(more: page.more)
    var room = Self.maximumReplyBytes
    for record in page.records {
      let entries = try await entries(of: record, withStoredLabels: request.withStoredLabels)
      for (file, var entry) in zip(record.files, entries) {
        entry.position = record.listPosition(ofFile: file.number)
        let ids = [record.objectID, entry.fileID, entry.seriesID, entry.studyID, entry.patientID]
        let isNamed = names.isEmpty || entry.seriesID.isEmpty || ids.contains(where: names.contains)
        guard record.site == site, isNamed,
          (reply.files.last?.position ?? request.after).lexicographicallyPrecedes(entry.position)
        else { throw RPCError(.internalError, "the master has listed other files") }
        room -= entry.encodedByteCount
        guard reply.files.isEmpty || reply.files.count < limit && room >= 0 else {
          return ListEntriesReply(files: reply.files, more: true)
        }
        reply.files.append(entry)
        context.audit(files: [entry.fileID])
      }
    }
    guard !reply.more || !reply.files.isEmpty else {
      throw RPCError(.internalError, "the master's list does not advance")
    }
    return reply
  }

  /// Fetches an object's record from the masters, with the object's files that are not removed. The
  /// masters list these files in pages, in anatomical order. The result has one copy of the record
  /// for each page, with the files of that page.
  ///
  /// - Parameter request: says how old the answer may be, and whether each file comes with the data
  ///   that turn its pseudonymised form back into the original.
  public func records(of id: ObjectID, _ request: ListFilesRequest, _ context: CallContext)
    async throws -> [ObjectRecord]
  {
    var question = request
    question.names = [id.bytes]
    var records: [ObjectRecord] = []
    var count = 0
    var room = Self.maximumObjectBytes
    while count < ObjectLimits.files {
      let page = try await ask(question, context)
      guard let record = page.records.first, record.objectID == id.bytes,
        let last = record.files.last
      else { break }
      room -= record.encodedByteCount
      guard room >= 0 else { throw PipelineError.malformedRecord("its descriptions are too large") }
      records.append(record)
      guard page.more else { break }
      question.after = record.listPosition(ofFile: last.number)
      count += record.files.count
    }
    return records
  }

  /// Returns the id of the file with the given number in an object. Returns nil if the file is
  /// removed, or if its encrypted metadata cannot be opened under the id that the master states.
  ///
  /// `maximumAgeMilliseconds` says how old the answering master's state may be; 0 asks the leader.
  public func id(
    ofFile number: UInt32, in object: ObjectID, maximumAgeMilliseconds: UInt64,
    _ context: CallContext
  ) async throws -> FileID? {
    var request = ListFilesRequest(
      limit: 1, maximumAgeMilliseconds: maximumAgeMilliseconds, names: [object.bytes])
    if number > 0 {
      request.after = ObjectRecord(objectID: object.bytes).listPosition(ofFile: number - 1)
    }
    guard let record = try await ask(request, context).records.first,
      record.objectID == object.bytes, let file = record.files.first, file.number == number
    else { return nil }
    return try? await CaseView(record, keys: keys).open(file).id
  }

  /// Completes an abbreviated id: asks the masters for the ids that begin with the request's
  /// hexadecimal digits.
  public func complete(_ request: CompletionRequest, _ context: CallContext) async throws
    -> CompletionReply
  {
    try await masters.ask(maximumAgeMilliseconds: request.maximumAgeMilliseconds, within: context) {
      try await $0.unary(MasterCloudMethods.completeID, request, CallOptions(within: context))
    }
  }

  /// Returns a list entry for each file of a record. If the record cannot be decrypted, the entries
  /// report that problem, so that the rest of a list stays usable.
  ///
  /// - Parameters:
  ///   - record: the record of an object, as the masters have sent it.
  ///   - withStoredLabels: whether each entry gets the stored labels of all levels, even overridden
  ///     ones, as an export needs them. Otherwise it gets the labels that apply to its file.
  public func entries(of record: ObjectRecord, withStoredLabels: Bool = false) async throws
    -> [FileEntry]
  {
    let naming = withStoredLabels ? try? SiteNaming(site: record.site, keys: keys.ring) : nil
    let view: CaseView
    do { view = try await CaseView(record, keys: keys) } catch {
      return record.files.map { FileEntry(of: $0, in: record, problem: "\(error)") }
    }
    let patient = withStoredLabels ? view.entryOfPatient.patient : nil
    return try await compute(sizeBytes: record.files.count << 14) {
      let isFormer = withStoredLabels && view.namesFormerPatient(by: naming)
      return record.files.map { file in
        var entry = view.entry(of: file)
        if withStoredLabels {
          entry.metadata?.labels = view.exportedLabels(of: FileID(file.fileID))
          entry.patient = patient
        }
        entry.namesFormerPatient = isFormer
        return entry
      }
    }
  }

  private func ask(_ question: ListFilesRequest, _ context: CallContext) async throws
    -> ListFilesReply
  {
    try await masters.ask(maximumAgeMilliseconds: question.maximumAgeMilliseconds, within: context)
    {
      try await $0.unary(MasterCloudMethods.listFiles, question, CallOptions(within: context))
    }
  }
}
