// Clients of BFT-SMaRt that each keep a number of ordered operations in flight, for `bench library`.
// Arguments: the file of records, the first client's number, clients, operations in flight, bytes, results per record.

import bftsmart.tom.AsynchServiceProxy;
import bftsmart.tom.core.messages.TOMMessage;
import bftsmart.tom.core.messages.TOMMessageType;
import java.io.PrintWriter;
import java.nio.ByteBuffer;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;

public class Pipelined extends AsynchServiceProxy {
    static PrintWriter records;
    static int resultsPerRecord;

    static class Open {
        final long since = System.nanoTime();
        int replies;
    }

    // The proxy's own tables of open requests are not safe between the thread that sends and those that receive.
    final Map<Integer, Open> open = new ConcurrentHashMap<>();
    final Semaphore permits;

    Pipelined(int number, int inFlight) {
        super(number);
        permits = new Semaphore(inFlight);
    }

    public static void main(String[] arguments) throws Exception {
        records = new PrintWriter(arguments[0]);
        int first = Integer.parseInt(arguments[1]), clients = Integer.parseInt(arguments[2]);
        int inFlight = Integer.parseInt(arguments[3]), bytes = Integer.parseInt(arguments[4]);
        resultsPerRecord = Integer.parseInt(arguments[5]);
        // The server reads two strings with their lengths: the payload, and a signature that stays empty.
        byte[] request = ByteBuffer.allocate(bytes + 8).putInt(bytes).array();
        for (int number = first; number < first + clients; number++) {
            Pipelined client = new Pipelined(number, inFlight);
            new Thread(() -> client.repeat(request)).start();
        }
        while (true) {
            Thread.sleep(100);
            records.flush();
        }
    }

    void repeat(byte[] request) {
        TOMMessageType type = TOMMessageType.ORDERED_REQUEST;
        while (true) {
            permits.acquireUninterruptibly();
            int sequence = generateRequestId(type);
            open.put(sequence, new Open());
            sendMessageToTargets(request, sequence, generateOperationId(), getViewManager().getCurrentViewProcesses(), type);
        }
    }

    @Override
    public synchronized void replyReceived(TOMMessage reply) {
        Open operation = open.get(reply.getSequence());
        if (operation == null || ++operation.replies < getReplyQuorum()) {
            return;
        }
        open.remove(reply.getSequence());
        permits.release();
        if (reply.getSequence() % resultsPerRecord == 0) {
            records.print(getProcessId() + "\t" + System.currentTimeMillis() + "\t" + (System.nanoTime() - operation.since) + "\n");
        }
    }
}
