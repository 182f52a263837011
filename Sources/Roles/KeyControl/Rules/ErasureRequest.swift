import Base
import Enrollment
import Messages
import RPC

/// An officer's request to erase or to lift an erasure, in the form that officers sign.
struct ErasureRequest {
  /// The order without its number, time, signers and signature.
  let order: ErasureOrder

  /// Checks a request, and sorts its ids, so that a repeated command finds its decision.
  ///
  /// - Parameter format: the format of the cluster's level. Masters of level 1 could not verify an
  ///   order that describes its patients, so that order only names them.
  init(_ request: ErasureOrder, of caller: Identity, format: UInt32) throws(RPCError) {
    let ids = Self.sorted(request.subjectIDs)
    let kinds = [!ids.isEmpty, request.wholeSite, request.unknownShadows, request.lifts != 0]
    let maximum = KeyStoreContents.maximumErasedIDs
    guard kinds.count(where: { $0 }) == 1, !request.wholeSite || Identity.isName(request.site),
      ids.count <= maximum, ids.allSatisfy({ Subject($0) != nil })
    else {
      throw RPCError(
        .invalidArgument,
        "an erasure names a site, unknown shadows, or 1 to \(maximum) patients, studies, series or"
          + " files")
    }
    guard request.lifts == 0 || format >= 2 else {
      throw RPCError(.levelTooLow, "an erasure can be lifted after 'sfmedir admin upgrade'")
    }
    let isOfStudies = !ids.isEmpty && ids.allSatisfy { Subject($0)?.level == .study }
    guard request.dueDigest.isEmpty || request.dueDigest.count == 16 && isOfStudies else {
      throw RPCError(.invalidArgument, "a list of what is due has a digest, and only studies")
    }
    guard request.dueDigest.isEmpty || format >= 2 else {
      throw RPCError(.levelTooLow, "what is due can be erased after 'sfmedir admin upgrade'")
    }
    // A site that has left may have no officers, so those of other sites can name it.
    let site =
      request.wholeSite ? request.site : request.unknownShadows ? Identity.mainSite : caller.site
    order = ErasureOrder(
      site: site, subjectIDs: ids, wholeSite: request.wholeSite,
      unknownShadows: request.unknownShadows,
      patients: format >= 2 ? try Self.patients(of: request) : [], lifts: request.lifts,
      admittedStudies: request.lifts == 0 ? [] : Self.sorted(request.admittedStudies),
      dueDigest: request.dueDigest)
    guard order.admittedStudies.count <= maximum,
      order.admittedStudies.allSatisfy({ Subject($0)?.level == .study })
    else { throw RPCError(.invalidArgument, "officers admit at most \(maximum) studies at once") }
    guard order.encodedByteCount <= ErasureOrder.maximumBytes else {
      throw RPCError(
        .invalidArgument, "these patients have too many studies for one erasure; name some studies")
    }
  }

  private static func sorted(_ ids: [[UInt8]]) -> [[UInt8]] {
    Set(ids).sorted { $0.lexicographicallyPrecedes($1) }
  }

  private static func patients(of request: ErasureOrder) throws(RPCError) -> [ErasedPatient] {
    let named = Set(request.subjectIDs.filter { Subject($0)?.level == .patient })
    let ids = request.patients.map(\.patientID)
    guard named.isSuperset(of: ids), Set(ids).count == ids.count,
      request.patients.allSatisfy({ patient in
        patient.studyIDs.allSatisfy { Subject($0)?.level == .study }
          && patient.formerFiles.allSatisfy { Subject($0)?.level == .file }
          && (patient.tokens + patient.formerObjects).allSatisfy {
            $0.count == ObjectLimits.tokenBytes
          }
      })
    else { throw RPCError(.invalidArgument, "the order describes its patients wrongly") }
    return request.patients.sorted { $0.patientID.lexicographicallyPrecedes($1.patientID) }.map {
      ErasedPatient(
        patientID: $0.patientID, studyIDs: sorted($0.studyIDs), tokens: sorted($0.tokens),
        formerObjects: sorted($0.formerObjects), formerFiles: sorted($0.formerFiles))
    }
  }

  /// The sentence that the officers sign. It changes when a patient gets or loses a study.
  var statement: String {
    func list(_ ids: [[UInt8]]) -> String {
      ids.map(ErasureOrder.text(of:)).joined(separator: ", ")
    }
    if order.unknownShadows {
      return "delete all shadows that no object has, also those that a restore has left out"
    }
    if order.wholeSite {
      return "erase the site \(order.site) with ALL its files and keys, and revoke its owners"
    }
    if order.lifts != 0 {
      let start = "lift \(order.liftedErasure) at site \(order.site), so that "
      return start
        + (order.liftsWhole
          ? "ALL that it has erased can be stored again"
          : "these can be stored: \(list(order.admittedStudies))")
    }
    let text = "erase at site \(order.site), with all copies: \(list(order.subjectIDs))"
    if !order.dueDigest.isEmpty { return text + " (due, list \(order.dueDigest.hex))" }
    if order.patients.isEmpty { return text }
    let studies = UInt64(order.patients.reduce(0) { $0 + $1.studyIDs.count })
    let digest = sha256(ErasureOrder(patients: order.patients).encoded()).prefix(16)
    return text + " (\(SubjectLevel.study.text(count: studies)), digest \(Array(digest).hex))"
  }

  /// Returns the order that covers the same, and has no receipt yet. The command that gave it was
  /// interrupted, and continues to wait for it.
  func runningOrder(among erasures: [Erasure]) -> ErasureOrder? {
    let lifted = erasures.liftedNumbers
    let studies = Set(order.patients.flatMap(\.studyIDs))
    return erasures.lazy.filter { $0.receipt == nil && $0.stage != .finished }
      .compactMap(\.order).first { other in
        (other.site, other.subjectIDs, other.wholeSite, other.lifts, other.admittedStudies)
          == (order.site, order.subjectIDs, order.wholeSite, order.lifts, order.admittedStudies)
          && !lifted.contains(other.number)
          && studies.isSubset(of: other.patients.flatMap(\.studyIDs))
      }
  }
}
