import Base
import ImagePipeline
import Messages
import RPC

/// What one call may see. All methods get their files through it, and only it checks consent.
struct CaseAccess: Sendable {
  let user: ImageUser
  let context: CallContext
  /// Masters give the files of withheld patients only to their own site.
  let showsWithheld: Bool
  /// Not 0: any master may answer, if its state is at most this old.
  var maximumAgeMilliseconds: UInt64 = 0

  static let unavailable = RPCError(.notStored, "this case is no longer available")

  /// Whether the call may see an entry of the catalogue.
  func admits(_ entry: FileEntry) -> Bool { showsWithheld || !entry.withheld }

  /// Returns the view of a fetched file. Throws `NotStored` if the call may not see it.
  func admit(_ fetched: FetchedFile) async throws -> CaseView {
    let view = try fetched.view.get()
    guard !view.hidden.contains(fetched.file.number) else { throw Self.unavailable }
    if showsWithheld { return view }
    guard !view.isWithheld, await !user.index.contradictsConsent(of: view) else {
      throw Self.unavailable
    }
    return view
  }

  /// Fetches and opens the description of a file and, if requested, its content.
  func fetch(_ id: FileID, withContent: Bool) async throws -> CaseFile {
    let batch = try await SealedBatch([id], withContents: withContent, self)
    var opened = try await open(batch.files[0])
    opened.memory = batch.memory
    return opened
  }

  func open(_ fetched: FetchedFile) async throws -> CaseFile {
    do { return try await openCopy(fetched) } catch let error as RPCError
      where error.reason == .notStored && fetched.wantsContent && fetched.content == nil
    {
      // The object may have been written anew between the description and the content.
      let again = try await SealedBatch([fetched.description.get().id], withContents: false, self)
        .files[0]
      guard try again.view.get().lineage == fetched.view.get().lineage else { throw error }
      return try await openCopy(
        FetchedFile(
          file: again.file, view: again.view, description: again.description, wantsContent: true))
    }
  }

  private func openCopy(_ fetched: FetchedFile) async throws -> CaseFile {
    do { return try await decrypt(fetched) } catch {
      user.damage.note(error, of: "file \(fetched.file.fileID.hex)", files: [fetched.file.fileID])
      throw error
    }
  }

  private func decrypt(_ fetched: FetchedFile) async throws -> CaseFile {
    let view = try await admit(fetched)
    var opened = CaseFile(view: view, description: try fetched.description.get())
    guard fetched.wantsContent else { return opened }
    opened.content = try await opened.description.content(
      sealed: fetched.content, from: source(of: opened.description.id, in: view.id),
      wholeFileBytes: user.limits.wholeFileBytes)
    return opened
  }

  func source(of file: FileID, in object: ObjectID) -> SealedSource {
    user.reads.source(of: file.bytes, in: object, maximumAgeMilliseconds: maximumAgeMilliseconds) {
      context
    }
  }
}

extension CaseAccess {
  init(for header: QueryImagesHeader, at user: ImageUser, _ context: CallContext) {
    self.init(
      user: user, context: context, showsWithheld: header.filter?.consented != true,
      maximumAgeMilliseconds: header.maximumAgeMilliseconds)
  }
}

/// A decrypted file.
struct CaseFile: Sendable {
  let view: CaseView
  let description: OpenedFile
  /// Empty if only the description was requested.
  var content = PlainFile.whole([])
  /// Released after the file has been sent.
  var memory: AdmissionPass?

  var metadata: FileMetadata { description.metadata }
}
