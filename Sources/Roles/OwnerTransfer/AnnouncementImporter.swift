import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Imports what the hospital's system has announced: present values, doubts, and waiting merges.
struct AnnouncementImporter: AttachmentImporter {
  var action: RowAction { .identify }

  func takes(_ item: Carried) -> Bool {
    switch item.value {
    case .announcedValues?, .announcedMerge?, .announcementTimes?, .waitingMerge?: true
    default: false
    }
  }

  func take(_ item: Carried, of files: [FileCopy], in draft: Draft) async throws {
    let register = PatientRegister(draft)
    let ids = files.map(\.object.lineage.patient)
    try await register.load(ids)
    guard ids.allSatisfy({ register[$0] != nil }) else {
      throw RPCError(.notFound, "the file has no patient about whom something can be announced")
    }
    switch (item.value, ids.count) {
    case (.announcedValues(let record)?, 1):
      try await take(record, for: ids[0], register)
    case (.announcedMerge(let doubt)?, 2):
      guard ids[0] != ids[1], let values = doubt.announced else { return }
      try await register.proposeMerge(
        of: ids.min() ?? ids[0], and: ids.max() ?? ids[1], because: doubt.reason, announcing: values
      )
    case (.announcementTimes(let times)?, 1):
      try await register.loadAnnouncementLogs(of: ids)
      register.editAnnouncementLog(of: ids[0]) { $0.add(times) }
    case (.waitingMerge(var waiting)?, 0):
      waiting.announcement = try (waiting.announcement ?? PatientAnnouncement())
        .checked(at: Runtime.clock.wallTime())
      guard waiting.announcement?.kind != .update else {
        throw RPCError(.invalidArgument, "a waiting merge needs a former Patient ID")
      }
      try await WaitingRoom(draft).keep([WaitingEntry(waiting)])
    default:
      throw RPCError(.invalidArgument, "an announcement has the wrong number of files")
    }
  }

  private func take(_ record: PatientRecord, for id: PatientID, _ register: PatientRegister)
    async throws
  {
    // A repeated import must not overrule what has been announced here since.
    let isAnnouncedHere = register[id]?.aliases.first?.isAnnounced == true
    let present = record.aliases.first.flatMap { $0.isAnnounced && !isAnnouncedHere ? $0 : nil }
    try await register.announce(present, former: record.aliases.filter(\.isAnnounced), of: id)
    register.edit(id) { own in
      for mark in record.rejectedChanges { own.noteRejected(mark) }
    }
    guard let change = record.doubtedChange, let own = register[id], own.doubtedChange == nil,
      !own.rejectedChanges.contains(change.mark)
    else { return }
    try await register.propose(change, for: id)
  }
}
