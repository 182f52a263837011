import Base
import Enrollment
import Messages

/// The subjects of one command, and the orders that erase them.
struct ErasureOrders {
  private(set) var subjects: [Subject] = []
  private var seen: Set<Subject> = []
  private var patients: [[UInt8]: ErasedPatient] = [:]

  private static let idsInOrder = 1000

  /// Adds subjects, and the owner's description of the patients among them.
  mutating func add(_ new: [Subject], _ described: [ErasedPatient] = []) {
    subjects += new.filter { seen.insert($0).inserted }
    for patient in described { patients[patient.patientID] = patient }
  }

  /// As few orders as their limits allow. A patient stays in one.
  var orders: [ErasureOrder] {
    var orders: [ErasureOrder] = []
    var room = 0
    for id in subjects.map(\.bytes) {
      let described = patients[id].map { [$0] } ?? []
      let size = ErasureOrder(subjectIDs: [id], patients: described).encodedByteCount
      if size > room || orders.last?.subjectIDs.count == Self.idsInOrder {
        orders.append(ErasureOrder())
        room = ErasureOrder.maximumBytes - 1024
      }
      room -= size
      orders[orders.count - 1].subjectIDs.append(id)
      orders[orders.count - 1].patients += described
    }
    return orders
  }
}
