import Base
import Enrollment
import Messages
import RPC

/// The text of a receipt: what an erasure has reached, and what it has not.
struct ReceiptText {
  let erasure: Erasure
  /// The erasures of which `erasure` is joined, if it is of a long list.
  let parts: [Erasure]
  let contents: KeyStoreContents
  let reports: NodeReports

  private var order: ErasureOrder { erasure.order ?? ErasureOrder() }
  private var outcome: ErasureOutcome { erasure.outcome ?? ErasureOutcome() }
  private var isFinished: Bool { erasure.stage == .finished }

  func text(at now: Timestamp) -> String {
    let day = timeText(milliseconds: erasure.dueAtMilliseconds).prefix(10)
    var lines = [
      SavedReceipt.title + "\(order.number)", "",
      "Cluster:    \(contents.state.cluster)",
      "Site:       \(order.site)",
      "Signed by:  \(order.signers)",
      "Ordered:    \(timeText(milliseconds: order.orderedAtMilliseconds))",
      (isFinished ? "Finished:   " : "Purged:     ") + timeText(now),
    ]
    if !order.dueDigest.isEmpty {
      lines.append("Reason:     the period of retention has ended; list \(order.dueDigest.shortID)")
    }
    func add(_ title: String, _ items: [String]) {
      if !items.isEmpty { lines += ["", title] + items.map { "  " + $0 } }
    }
    let count = SubjectLevel.file.text(count: outcome.erasedFiles)
    add("Erased, with removed and replaced copies (\(count)):", erased)
    if outcome.sparedStudies > 0 {
      add(
        "NOT erased, because their order was void, as after a change or a hold:",
        [SubjectLevel.study.text(count: outcome.sparedStudies)])
    }
    if order.unknownShadows { add("Deleted:", ["all shadows that no object has"]) }
    add("Not stored at this site, or erased earlier:", outcome.unknownIDs.map(\.hex))
    let nodes = reports.purgingNodes(contents)
    let slaves = nodes.filter { contents.member(named: $0)?.roleSet == [.slave] }
    // A slave that was lost meanwhile may have purged before it has destroyed anything.
    let purged = nodes.filter {
      !slaves.contains($0) || outcome.deletions.map(\.slave).contains($0)
    }
    add("Nodes that confirmed the purge of their files:", purged)
    if !isFinished {
      add(
        "The slaves destroy the last encrypted byte by \(day):",
        [
          "until then the recovery key can restore the data",
          "downtime and open alarms about loss delay that day",
        ] + (outcome.lockDays > 0 ? lockLines : ["this receipt is completed then"]))
    }
    add("Have learned from the erased data, and cannot forget them:", learners)
    let remarks = purged.flatMap { node in reports.remarks(of: node).map { "\(node) says: \($0)" } }
    add(
      "Not reached:", leftovers + disks(besides: isFinished ? purged : nodes) + remarks.prefix(500))
    let hasOrder = !order.unknownShadows && parts.isEmpty
    return lines.joined(separator: "\n") + "\n" + (hasOrder ? SavedReceipt.section(of: order) : "")
  }

  private var erased: [String] {
    if order.wholeSite { return ["all files and keys of the site \(order.site)"] }
    guard let part = order.part else {
      return order.subjectIDs.filter { !outcome.unknownIDs.contains($0) }
        .map(ErasureOrder.text(of:))
    }
    return [
      SubjectLevel.study.text(count: part.studies - outcome.sparedStudies)
        + ", whose ids are in a file with this SHA-256:",
      sha256(DueList.text(ofStudiesIn: parts)).hex,
    ]
  }

  private var learners: [String] {
    let trains = contents.state.members.contains {
      $0.roleSet.contains(.participant) && Identity.site(of: $0.name) == order.site
    }
    let isUnknown = order.wholeSite || !outcome.keepsTombstones && outcome.erasedFiles > 0
    guard trains, isUnknown else { return outcome.learners }
    return outcome.learners + [
      "perhaps the models and pooled heads of each campaign that this site has taken part in"
    ]
  }

  private var lockLines: [String] {
    [
      "Object Lock keeps deleted bytes in the buckets for \(outcome.lockDays) of these days",
      "a longer retention or a legal hold delays that day too",
      "this receipt is completed when only locks keep the bytes, and then names their end",
    ]
  }

  private var leftovers: [String] {
    var items = [
      "copies and snapshots of the nodes' disks or buckets",
      "copies that people have fetched; 'sfmedir admin audit --id ID' names them for each file id"
        + " in the audit's entry 'erased'",
      "thumbnails in summary pictures that a PACS has received",
      "free blocks of the nodes' file systems",
      "the ids of the files, which stay in audit journals and in the masters' history",
      "tokens of what was erased, which keep it from being stored again; whoever has the site's"
        + " id secret can test a guessed UID, Patient ID, name or birth date against them",
    ]
    items +=
      outcome.keepsTombstones
      ? ["a patient's objection, which stays in force under such a token"]
      : [
        "a patient's objection, which keeps the Patient ID",
        "notes that were deleted from lists earlier, until their undo_days end",
      ]
    items += outcome.movedStudies.map {
      "the present files of study \($0.hex), which has another patient now"
    }
    if outcome.unknownShadows > 0 {
      items.append(
        "\(outcome.unknownShadows) shadows that no object has; 'sfmedir rm --erase"
          + " --unknown-shadows' deletes them")
    }
    return items
  }

  private func disks(besides reached: [String]) -> [String] {
    let members = contents.state.members.filter {
      !$0.roleSet.isDisjoint(with: [.master, .witness, .slave, .imageOwner, .imageUser, .gateway])
        && (!$0.isActive || !reached.contains($0.name))
    }
    return members.suffix(500).map {
      "the disk of \($0.name), "
        + ($0.isActive
          ? "which is lost or not in use"
          : "whose key was revoked \(timeText(milliseconds: $0.revokedAtMilliseconds))")
    }
  }
}
