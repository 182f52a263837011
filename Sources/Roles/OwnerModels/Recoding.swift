import Base
import ImagePipeline
import Jobs
import Messages
import OwnerCore

/// The job that computes the hash codes and descriptors of stored objects with the present model.
enum Recoding {
  /// - Parameter embedding: the backlog of the job that follows this one.
  static func job(_ work: ModelWork, then embedding: JobBacklog<CodedObject>) -> Job<CodedObject> {
    let pauses = Backoff(first: .seconds(2), longest: .hours(1))
    return Job(
      "re-code", batchSize: ModelWork.objectsInPage,
      retries: JobRetries(pauses: pauses, raisesAlert: true),
      search: work.search { work.needsCodes($0) }
    ) { batch in
      try await work.perform(batch, withoutRegions: false) { try await recode($0, work) }
      embedding.searchSoon()
    }
  }

  /// Re-codes the objects, and returns the errors of those that fail.
  private static func recode(_ records: [ObjectRecord], _ work: ModelWork) async throws
    -> [[UInt8]: any Error]
  {
    var objects: [RecodedObject] = []
    var errors: [[UInt8]: any Error] = [:]
    for record in records {
      try await work.owner.yieldToUploads()
      do { objects.append(try await recoded(record, at: work.owner)) } catch {
        if await work.owner.isOutage(error) { throw error }
        work.owner.damage.note(error, of: "object \(record.objectID.hex.prefix(32))")
        errors[record.objectID] = error
      }
    }
    try await work.setNewCodes(objects)
    return errors
  }

  private static func recoded(_ record: ObjectRecord, at owner: Owner) async throws -> RecodedObject
  {
    let view = try await CaseView(record, keys: owner.keys)
    let cipher = view.pictureCipher()
    // Report a broken picture here: new codes would remove the evidence before the user's daemon
    // sees it.
    if view.visiblePictures.contains(where: { cipher.descriptor(of: $0) == nil }) {
      owner.damage.note(
        PipelineError.sealBroken("a picture"), of: "object \(view.id)", files: [view.id.bytes])
    }
    try await Runtime.clock.sleep(for: .seconds(1) / owner.limits.recodePerSecond)
    return try await owner.coder(of: view).recoded(by: owner.models.model, keys: owner.keys.ring)
  }
}
