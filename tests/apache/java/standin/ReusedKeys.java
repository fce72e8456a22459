package standin;

import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyPairGeneratorSpi;
import java.security.NoSuchAlgorithmException;
import java.security.Provider;
import java.security.SecureRandom;
import java.security.Security;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The test kit makes RSA keys for every cluster, which takes longer than most cases. So each case gets the keys of the one before. */
public final class ReusedKeys extends KeyPairGeneratorSpi {
    private static final Map<Integer, List<KeyPair>> MADE = new HashMap<>();
    private static final Map<Integer, Integer> TAKEN = new HashMap<>();

    private int bits = 2048;

    static void install() {
        Provider provider = new Provider("ReusedKeys", "1", "RSA keys that differ only within a case") {};
        provider.put("KeyPairGenerator.RSA", ReusedKeys.class.getName());
        Security.insertProviderAt(provider, 1);
    }

    static synchronized void startOver() {
        TAKEN.clear();
    }

    private static synchronized KeyPair next(int bits) throws NoSuchAlgorithmException {
        List<KeyPair> made = MADE.computeIfAbsent(bits, size -> new ArrayList<>());
        int index = TAKEN.merge(bits, 1, Integer::sum) - 1;
        if (index == made.size()) {
            KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA", Security.getProvider("SunRsaSign"));
            generator.initialize(bits);
            made.add(generator.generateKeyPair());
        }
        return made.get(index);
    }

    @Override
    public void initialize(int bits, SecureRandom random) {
        this.bits = bits;
    }

    @Override
    public KeyPair generateKeyPair() {
        try {
            return next(bits);
        } catch (NoSuchAlgorithmException missing) {
            throw new IllegalStateException(missing);
        }
    }
}
