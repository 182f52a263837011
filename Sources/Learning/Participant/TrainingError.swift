import RPC

/// Why a participant cannot do the work of a round.
enum TrainingError: Error, Equatable, CustomStringConvertible, RPCErrorConvertible {
  /// The trainer has died, hangs or breaks the protocol. A new process may succeed.
  case trainerLost(String)
  /// The trainer has refused the job.
  case jobFailed(String)
  case badOrder(String)
  case notInTime
  case picturesWithdrawn

  static let unexpectedReply = trainerLost("its reply does not fit the request")

  var description: String {
    switch self {
    case .trainerLost(let cause): "the trainer has failed: \(cause)"
    case .jobFailed(let cause): "the site cannot train: \(cause)"
    case .badOrder(let cause): "the order is refused: \(cause)"
    case .notInTime: "the site will not finish in time"
    case .picturesWithdrawn: "a patient was withheld or erased during the training"
    }
  }

  /// What the coordinator learns. No text of the trainer leaves the site: it may name a patient.
  var publicReason: String {
    switch self {
    case .badOrder, .notInTime: description
    case .trainerLost, .jobFailed, .picturesWithdrawn: "the site cannot train this round"
    }
  }

  var rpcError: RPCError { RPCError(.cannotTrain, description) }
}
